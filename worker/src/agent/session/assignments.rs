//! Reads the stream of assignments: first a complete set of this node's tasks, then changes of it and the tasks' secrets
//! and configs.
//!
//! Pure. Each change names the version of the set that it applies to and the version that results.
//!
//! Invariant: a change is passed on only if it applies to the version that the node has.

use proto::convert;
use proto::model::{DataKind, DataObject, TaskId};
use proto::wire::AssignmentsMessage;
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::assignments_message::Type;

use crate::task::{DataChange, Instruction};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("assignments: the manager sent a change before the complete set")]
    NoCompleteSet,
    #[error(
        "assignments: the manager sent a change of version {applies_to:?}, but this node has version {current:?}"
    )]
    OutOfOrder { applies_to: String, current: String },
    #[error("assignments: message type {0} is unknown")]
    Type(i32),
    #[error("assignments: action {0} is unknown")]
    Action(i32),
    #[error("assignments: the manager sent a complete set that removes a task")]
    RemovalInCompleteSet,
}

#[derive(Debug, Default)]
pub(super) struct AssignmentStream {
    /// The version that the last message resulted in; none before the first complete set.
    version: Option<String>,
}

impl AssignmentStream {
    /// The instruction to the supervisor of tasks that follows from the next message.
    pub fn next(&mut self, message: AssignmentsMessage) -> Result<Instruction, Error> {
        let kind = Type::try_from(message.r#type).map_err(|_| Error::Type(message.r#type))?;
        if kind == Type::Incremental {
            let current = self.version.as_ref().ok_or(Error::NoCompleteSet)?;
            if *current != message.applies_to {
                let current = current.clone();
                return Err(Error::OutOfOrder { applies_to: message.applies_to, current });
            }
        }
        let (mut update, mut remove, mut data) = (Vec::new(), Vec::new(), Vec::new());
        for change in message.changes {
            let action = AssignmentAction::try_from(change.action);
            let is_update = action.map_err(|_| Error::Action(change.action))? == AssignmentAction::Update;
            match change.assignment.and_then(|assignment| assignment.item) {
                Some(Item::Task(task)) if is_update => update.push(task),
                Some(Item::Task(task)) => remove.push(TaskId::from(task.id)),
                Some(Item::Secret(secret)) => {
                    data.push(data_change(DataKind::Secret, secret.id.clone(), is_update.then_some(secret)));
                }
                Some(Item::Config(config)) => {
                    data.push(data_change(DataKind::Config, config.id.clone(), is_update.then_some(config)));
                }
                // Other kinds of assignments, such as those of later versions, are ignored.
                None => {}
            }
        }
        self.version = Some(message.results_in);
        match kind {
            Type::Incremental => Ok(Instruction::Difference { update, remove, data }),
            Type::Complete if remove.is_empty() => Ok(Instruction::Complete { tasks: update, data }),
            Type::Complete => Err(Error::RemovalInCompleteSet),
        }
    }
}

fn data_change(
    kind: DataKind,
    id: String,
    object: Option<impl TryInto<DataObject, Error = convert::Error>>,
) -> DataChange {
    let data = object.map(|object| object.try_into().map(|object: DataObject| object.spec));
    DataChange { kind, id: id.into(), data }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::wire::{Assignment, AssignmentChange, Task};

    fn ids(tasks: &[Task]) -> Vec<&str> {
        tasks.iter().map(|task| task.id.as_str()).collect()
    }

    fn message(
        kind: Type,
        applies_to: &str,
        results_in: &str,
        tasks: &[(&str, AssignmentAction)],
    ) -> AssignmentsMessage {
        let change = |(id, action): &(&str, AssignmentAction)| AssignmentChange {
            assignment: Some(Assignment {
                item: Some(Item::Task(Task { id: (*id).into(), ..Default::default() })),
            }),
            action: (*action).into(),
        };
        AssignmentsMessage {
            r#type: kind.into(),
            applies_to: applies_to.into(),
            results_in: results_in.into(),
            changes: tasks.iter().map(change).collect(),
        }
    }

    #[test]
    fn changes_follow_a_complete_set_in_order() {
        use AssignmentAction::{Remove, Update};
        let mut stream = AssignmentStream::default();
        assert_eq!(stream.next(message(Type::Incremental, "", "1", &[])).err(), Some(Error::NoCompleteSet));
        let set = stream.next(message(Type::Complete, "", "1", &[("a", Update)]));
        assert!(matches!(set, Ok(Instruction::Complete { tasks, .. }) if ids(&tasks) == ["a"]));
        let next = stream.next(message(Type::Incremental, "1", "2", &[("b", Update), ("a", Remove)]));
        let Ok(Instruction::Difference { update, remove, .. }) = next else { panic!() };
        assert_eq!((ids(&update), remove), (vec!["b"], vec![TaskId::from("a")]));
        let skipped = stream.next(message(Type::Incremental, "3", "4", &[]));
        assert!(matches!(skipped, Err(Error::OutOfOrder { current, .. }) if current == "2"));
    }
}
