//! Decodes the tasks that `task_encoder` writes, and each distinct spec only once.
//!
//! This is only a fast path. Everything else is left to the generated decoder: other objects, tasks as earlier releases
//! wrote them, and malformed input.

use std::collections::HashMap;
use std::sync::Arc;

use prost::bytes::Bytes;
use proto::model::{Labels, ServiceId, Task, TaskSpec};
use proto::{Payload as _, wire};

use super::field::Field;

/// The number of the field `Task.spec`.
const SPEC: u32 = 3;

#[derive(Default)]
pub(crate) struct TaskDecoder {
    /// By their encoding. The keys are copies, so that they do not keep a whole snapshot in memory.
    specs: HashMap<Box<[u8]>, Arc<TaskSpec>>,
    /// The service's labels in the last task of each service.
    service_labels: HashMap<ServiceId, Labels>,
}

impl TaskDecoder {
    /// Returns the task if the message consists of one, nested in the fields of `path`.
    pub(crate) fn decode(&mut self, path: &[u32], message: &Bytes) -> Option<Arc<Task>> {
        let task = path.iter().try_fold(&message[..], |message, number| only_field(message, *number))?;
        let (rest, spec) = split_off_spec(task)?;
        let rest = wire::Task::from_bytes(message.slice_ref(rest)).ok()?;

        let mut task = Task::from_wire(rest, Some(self.spec(spec)?)).ok()?;
        self.share_service_labels(&mut task);
        Some(Arc::new(task))
    }

    fn share_service_labels(&mut self, task: &mut Task) {
        let labels = &mut task.service_annotations.labels;
        if labels.is_empty() {
            return;
        }

        let last = self.service_labels.entry(task.service.clone()).or_default();
        if last == labels {
            labels.clone_from(last);
        } else {
            last.clone_from(labels);
        }
    }

    fn spec(&mut self, encoded: &[u8]) -> Option<Arc<TaskSpec>> {
        if let Some(known) = self.specs.get(encoded) {
            return Some(Arc::clone(known));
        }
        let message = wire::Task::from_bytes(Bytes::copy_from_slice(encoded)).ok()?;
        let spec = Arc::new(TaskSpec::try_from(message.spec?).ok()?);
        self.specs.insert(encoded.into(), Arc::clone(&spec));
        Some(spec)
    }
}

/// Returns the content of the field, if the message has no other.
fn only_field(mut message: &[u8], number: u32) -> Option<&[u8]> {
    let field = Field::take(&mut message).ok()?;
    field.content.filter(|_| field.number == number && message.is_empty())
}

/// Splits a task that ends with its spec into two task messages.
fn split_off_spec(task: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut unread = task;
    let spec = std::iter::from_fn(|| Field::take(&mut unread).ok()).find(|field| field.number == SPEC)?;
    unread.is_empty().then(|| task.split_at(task.len() - spec.encoded.len()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proto::store::SnapshotRecord;
    use proto::store::snapshot_record::Kind;

    use super::*;
    use crate::Object;
    use crate::fixtures::task;
    use crate::state::codec::get_object;
    use crate::state::codec::task_encoder::{SNAPSHOT_RECORD, TaskEncoder};

    fn record(task: &Task) -> Vec<u8> {
        let mut record = Vec::new();
        TaskEncoder::default().append(SNAPSHOT_RECORD, task, &mut record);
        record
    }

    #[test]
    fn tasks_with_equal_specs_share_one() {
        let mut other = task("b", "db", 1);
        Arc::make_mut(&mut other.spec).container.env.push("A=1".to_owned());
        let tasks = [task("a", "web", 1), other, task("c", "web", 2)];
        let mut decoder = TaskDecoder::default();
        let decoded =
            tasks.each_ref().map(|task| decoder.decode(SNAPSHOT_RECORD, &record(task).into()).unwrap());
        assert_eq!(decoded, tasks.map(Arc::new));
        assert!(Arc::ptr_eq(&decoded[0].spec, &decoded[2].spec));
    }

    #[test]
    fn tasks_share_the_labels_of_their_service_if_they_are_equal() {
        let mut decoder = TaskDecoder::default();
        let [old, new, also_new] = ["1", "2", "2"].map(|release| {
            let mut task = task("a", "web", 1);
            task.service_annotations.labels.insert("release".into(), release.into());
            let decoded = decoder.decode(SNAPSHOT_RECORD, &record(&task).into()).unwrap();
            decoded.service_annotations.labels.clone()
        });

        assert_eq!(old["release"], "1");
        assert_eq!(new["release"], "2");
        assert!(std::ptr::eq(&new["release"], &also_new["release"]));
    }

    proptest! {
        #[test]
        fn it_agrees_with_the_generated_decoder(edits in prop::collection::vec(any::<(Index, u8)>(), 0..3)) {
            let mut record = record(&task("a", "web", 1));
            for (position, byte) in edits {
                *position.get_mut(&mut record) = byte;
            }
            let record = Bytes::from(record);
            if let Some(task) = TaskDecoder::default().decode(SNAPSHOT_RECORD, &record) {
                let Some(Kind::Object(object)) = SnapshotRecord::from_bytes(record).unwrap().kind else {
                    panic!("the record is not an object")
                };
                prop_assert_eq!(get_object(object), Ok(Object::Task(task)));
            }
        }
    }
}
