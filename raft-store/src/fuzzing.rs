//! The properties of the decoder for log entries. See `docs/internals/testing.md`.

use std::time::SystemTime;

use fuzz_target::Target;
use prost::bytes::Bytes;
use proto::model::{Task, TaskSpec, TaskState, TaskStatus};
use proto::{Payload as _, store, wire};

use crate::state::change_set::{Proposal, Write};
use crate::state::codec::{decode_proposal, encode_proposal, get_write};

pub const TARGETS: &[Target] = &[Target { name: "proposals", seeds, check }];

fn seeds() -> Vec<Vec<u8>> {
    let writes = vec![Write::Create(task("a").into()), Write::Update(task("b").into())];
    let proposal = Proposal {
        id: 1,
        base: 2,
        at: SystemTime::UNIX_EPOCH,
        term: None,
        writes,
        expected: Vec::new(),
        audit_entries: Vec::new(),
    };
    vec![encode_proposal(&proposal).into()]
}

fn task(id: &str) -> Task {
    let status = TaskStatus::new(TaskState::New, "created", SystemTime::UNIX_EPOCH);
    let message = wire::Task {
        id: id.into(),
        service_id: "web".into(),
        spec: Some((&TaskSpec::default()).into()),
        status: Some((&status).into()),
        ..Default::default()
    };
    message.try_into().expect("the task is valid")
}

/// The fast path for tasks gives the same writes as the generated decoder.
fn check(input: &[u8]) -> Option<()> {
    let bytes = Bytes::copy_from_slice(input);
    let proposal = decode_proposal(&bytes).ok()?;
    let generated = store::Proposal::from_bytes(bytes).ok()?;
    let writes = generated.writes.into_iter().map(|write| get_write(write).expect("the write is valid"));
    // A service can contain NaN, which is not equal to itself.
    assert_eq!(format!("{:?}", proposal.writes), format!("{:?}", Vec::from_iter(writes)));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
