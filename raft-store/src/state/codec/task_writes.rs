//! Encodes the writes of tasks, which are most of a large swarm's log.
//!
//! The tasks of an entry usually share one spec, so it is encoded once. A protobuf decoder merges concatenated messages, and
//! therefore reads a task followed by its spec as one task.

use std::sync::Arc;

use prost::bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use proto::model::{Task, TaskSpec};
use proto::{Payload as _, wire};

/// Field numbers of `store.proto`: `Proposal.writes`, `Write.create`, `Write.update` and `Object.task`.
const WRITES: u32 = 5;
pub(super) const CREATE: u32 = 1;
pub(super) const UPDATE: u32 = 2;
const TASK: u32 = 3;

#[derive(Default)]
pub(super) struct TaskWrites<'a> {
    /// The spec of the last task, and a task message that contains only this spec.
    last_spec: Option<(&'a Arc<TaskSpec>, Bytes)>,
}

impl<'a> TaskWrites<'a> {
    /// Appends a write to an encoded proposal. `kind` is [`CREATE`] or [`UPDATE`].
    pub(super) fn append(&mut self, kind: u32, task: &'a Task, proposal: &mut Vec<u8>) {
        let rest = wire::Task::without_spec(task).into_bytes();
        let spec = self.encoded(&task.spec);
        let task_bytes = rest.len() + spec.len();
        let object_bytes = field_bytes(TASK, task_bytes);
        for (field, bytes) in
            [(WRITES, field_bytes(kind, object_bytes)), (kind, object_bytes), (TASK, task_bytes)]
        {
            encode_key(field, WireType::LengthDelimited, proposal);
            encode_varint(bytes as u64, proposal);
        }
        proposal.extend_from_slice(&rest);
        proposal.extend_from_slice(spec);
    }

    fn encoded(&mut self, spec: &'a Arc<TaskSpec>) -> &Bytes {
        self.last_spec.take_if(|(last, _)| !Arc::ptr_eq(last, spec));
        let encode = || wire::Task { spec: Some(spec.as_ref().into()), ..Default::default() }.into_bytes();
        &self.last_spec.get_or_insert_with(|| (spec, encode())).1
    }
}

/// The size of a field that contains a message of this size.
fn field_bytes(field: u32, message_bytes: usize) -> usize {
    key_len(field) + encoded_len_varint(message_bytes as u64) + message_bytes
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::fixtures::{node, task};
    use crate::state::change_set::{Proposal, Write};
    use crate::state::codec::{decode_proposal, encode_proposal};

    #[test]
    fn tasks_keep_their_own_specs_and_their_place_among_other_writes() {
        let first = task("a", "web", 1);
        let twin = Task { spec: Arc::clone(&first.spec), ..task("b", "web", 2) };
        let mut large = task("c", "db", 1);
        Arc::make_mut(&mut large.spec).container.env.push(format!("A={}", "a".repeat(20_000)));
        let writes = vec![
            Write::Create(first.into()),
            Write::Create(node("node1").into()),
            Write::Update(twin.into()),
            Write::Update(large.into()),
        ];
        let proposal =
            Proposal { id: 1, base: 2, at: SystemTime::now(), term: None, writes, expected: Vec::new() };
        assert_eq!(decode_proposal(&encode_proposal(&proposal)), Ok(proposal));
    }
}
