//! Encodes tasks, which are most of a large swarm's log and snapshots.
//!
//! Successive tasks usually share one spec, so it is encoded once. A protobuf decoder merges concatenated messages, and
//! therefore reads a task followed by its spec as one task.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use proto::model::{Task, TaskSpec};
use proto::{Payload as _, wire};

/// The number of the field `Proposal.writes`.
pub(super) const WRITES: u32 = 5;
/// The numbers of the fields that lead to a task in `store.proto`: `Proposal.writes`, `Write.create` or `Write.update`, and
/// `Object.task`.
pub(super) const CREATE: &[u32] = &[WRITES, 1, 3];
pub(super) const UPDATE: &[u32] = &[WRITES, 2, 3];
/// `SnapshotRecord.object` and `Object.task`.
pub(crate) const SNAPSHOT_RECORD: &[u32] = &[3, 3];

/// During an update, tasks of the old spec and the new one alternate.
const KEPT_SPECS: usize = 4;

#[derive(Default)]
pub(crate) struct TaskEncoder {
    /// The latest specs, each with a task message that contains only this spec.
    specs: VecDeque<(Arc<TaskSpec>, Bytes)>,
}

impl TaskEncoder {
    /// Appends the task to an encoded message, nested in the fields of `path`.
    pub(crate) fn append(&mut self, path: &[u32], task: &Task, message: &mut Vec<u8>) {
        let rest = wire::Task::without_spec(task).into_bytes();
        let spec = self.encoded(&task.spec);
        for (depth, field) in path.iter().enumerate() {
            let bytes = path[depth + 1..]
                .iter()
                .rfold(rest.len() + spec.len(), |bytes, inner| field_bytes(*inner, bytes));
            encode_key(*field, WireType::LengthDelimited, message);
            encode_varint(bytes as u64, message);
        }
        message.extend_from_slice(&rest);
        message.extend_from_slice(spec);
    }

    fn encoded(&mut self, spec: &Arc<TaskSpec>) -> &Bytes {
        if let Some(known) = self.specs.iter().position(|(known, _)| Arc::ptr_eq(known, spec)) {
            return &self.specs[known].1;
        }
        let message = wire::Task { spec: Some(spec.as_ref().into()), ..Default::default() };
        self.specs.truncate(KEPT_SPECS - 1);
        self.specs.push_front((Arc::clone(spec), message.into_bytes()));
        &self.specs[0].1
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
        let proposal = Proposal {
            id: 1,
            base: 2,
            at: SystemTime::now(),
            term: None,
            writes,
            expected: Vec::new(),
            audit_entries: Vec::new(),
        };
        assert_eq!(decode_proposal(&encode_proposal(&proposal)), Ok(proposal));
    }
}
