//! Reads the stream of assignments: first a complete set of this node's tasks, then changes of it and the tasks' secrets
//! and configs.
//!
//! Pure. Each change names the version of the set that it applies to and the version that results.
//!
//! Invariant: a change is passed on only if it applies to the version that the node has.

use std::collections::HashMap;

use proto::convert;
use proto::model::{DataKind, DataObject, TaskId, TaskState};
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::assignments_message::Type;
use proto::wire::{self, AssignmentsMessage, DesiredState};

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
    #[error("assignments: the manager sent a desired state for task {0}, but not the task")]
    UnknownTask(String),
}

#[derive(Debug, Default)]
pub(super) struct AssignmentStream {
    /// The version that the last message resulted in; none before the first complete set.
    version: Option<String>,
    /// The tasks that had not ended when they were sent. A later message may contain only their desired state.
    tasks: HashMap<String, Box<wire::Task>>,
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
        self.remember(kind, &update, &remove);
        for DesiredState { task_id, state } in message.desired_states {
            let task = self.tasks.get(&task_id).ok_or(Error::UnknownTask(task_id))?;
            update.push(wire::Task { desired_state: state, ..wire::Task::clone(task) });
        }
        self.version = Some(message.results_in);
        match kind {
            Type::Incremental => Ok(Instruction::Difference { update, remove, data }),
            Type::Complete if remove.is_empty() => Ok(Instruction::Complete { tasks: update, data }),
            Type::Complete => Err(Error::RemovalInCompleteSet),
        }
    }

    fn remember(&mut self, kind: Type, updated: &[wire::Task], removed: &[TaskId]) {
        if kind == Type::Complete {
            self.tasks.clear();
        }
        for task in updated {
            match task.status.as_ref().is_some_and(|status| TaskState::from(status.state()).is_terminal()) {
                true => self.tasks.remove(&task.id),
                false => self.tasks.insert(task.id.clone(), Box::new(task.clone())),
            };
        }
        for id in removed {
            self.tasks.remove(id.as_str());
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
            desired_states: Vec::new(),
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

    #[test]
    fn a_desired_state_updates_the_task_that_was_sent_before() {
        let (mut stream, state) = (AssignmentStream::default(), wire::TaskState::Shutdown.into());
        let task = Task { id: "a".into(), service_id: "web".into(), ..Task::default() };
        let mut complete = message(Type::Complete, "", "1", &[("a", AssignmentAction::Update)]);
        complete.changes[0].assignment = Some(Assignment { item: Some(Item::Task(task.clone())) });
        stream.next(complete).unwrap();
        let stop = |applies_to, results_in| AssignmentsMessage {
            desired_states: vec![DesiredState { task_id: "a".into(), state }],
            ..message(Type::Incremental, applies_to, results_in, &[])
        };
        let Ok(Instruction::Difference { update, .. }) = stream.next(stop("1", "2")) else { panic!() };
        assert_eq!(update, [Task { desired_state: state, ..task }]);

        stream.next(message(Type::Incremental, "2", "3", &[("a", AssignmentAction::Remove)])).unwrap();
        assert_eq!(stream.next(stop("3", "4")).err(), Some(Error::UnknownTask("a".into())));
    }
}
