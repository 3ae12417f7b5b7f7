//! Encodes the changes of a node's assignments into numbered messages of limited size.
//!
//! A change shares its object with the store until its message is made, so a stream holds the bytes of one message and
//! one more change, however many secrets its node needs.

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message as _;
use proto::model::{DataId, DataKind, DataObject, Network, Task, TaskId};
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::assignments_message::Type;
use proto::wire::{self, Assignment, AssignmentChange, AssignmentsMessage, DesiredState};

/// The size limit of an incremental message.
pub(super) const MAX_MESSAGE_BYTES: usize = 2 << 20;
/// The room for a message's type and numbers.
const HEAD_BYTES: usize = 64;
/// The room for the tag and the length of a change.
const FRAME_BYTES: usize = 6;
/// These take less than a tenth of a message.
const MAX_DESIRED_STATES: usize = 4096;

pub(super) enum Change {
    /// A task, with all that the node must know of its networks.
    Task(Arc<Task>, Vec<Arc<Network>>),
    Data(Arc<DataObject>),
    RemovedTask(TaskId),
    RemovedData(DataKind, DataId),
}

#[derive(Default)]
pub(super) struct Outbox {
    changes: VecDeque<Change>,
    desired_states: Vec<DesiredState>,
    /// The change that did not fit into the last message.
    overflow: Option<Box<AssignmentChange>>,
    /// The number of the last message.
    sequence: u64,
}

impl Outbox {
    pub(super) fn push(&mut self, change: Change) {
        self.changes.push_back(change);
    }

    /// The node must have the task from an earlier message.
    pub(super) fn push_desired_state(&mut self, task: &Task) {
        let state = wire::TaskState::from(task.desired).into();
        self.desired_states.push(DesiredState { task_id: task.id.as_str().into(), state });
    }

    /// Takes all tasks into one message, whatever their size: the node removes those that are not in it.
    pub(super) fn complete(&mut self) -> AssignmentsMessage {
        let tasks;
        (tasks, self.changes) = self.changes.drain(..).partition(|change| matches!(change, Change::Task(..)));
        self.message(Type::Complete, tasks.into_iter().map(Change::into_wire).collect())
    }

    /// Takes as many changes as fit into a message; `None` if there are no more.
    pub(super) fn next_message(&mut self) -> Option<AssignmentsMessage> {
        let count = self.desired_states.len().min(MAX_DESIRED_STATES);
        let desired_states = Vec::from_iter(self.desired_states.drain(..count));
        let mut bytes =
            desired_states.iter().fold(HEAD_BYTES, |sum, it| sum + FRAME_BYTES + it.encoded_len());
        // A change contains a whole task, so growing the list would copy a lot.
        let mut changes = Vec::with_capacity(self.changes.len());
        while let Some(change) = self.next_change() {
            bytes += FRAME_BYTES + change.encoded_len();
            if bytes > MAX_MESSAGE_BYTES && !changes.is_empty() {
                self.overflow = Some(Box::new(change));
                break;
            }
            changes.push(change);
        }
        (count + changes.len() > 0)
            .then(|| AssignmentsMessage { desired_states, ..self.message(Type::Incremental, changes) })
    }

    fn next_change(&mut self) -> Option<AssignmentChange> {
        self.overflow.take().map(|change| *change).or_else(|| self.changes.pop_front().map(Change::into_wire))
    }

    fn message(&mut self, kind: Type, changes: Vec<AssignmentChange>) -> AssignmentsMessage {
        let applies_to = if self.sequence == 0 { String::new() } else { self.sequence.to_string() };
        self.sequence += 1;
        AssignmentsMessage {
            r#type: kind.into(),
            applies_to,
            results_in: self.sequence.to_string(),
            changes,
            desired_states: Vec::new(),
        }
    }
}

impl Change {
    fn into_wire(self) -> AssignmentChange {
        let action = match self {
            Self::Task(..) | Self::Data(_) => AssignmentAction::Update,
            Self::RemovedTask(_) | Self::RemovedData(..) => AssignmentAction::Remove,
        };
        let item = match self {
            Self::Task(task, networks) => Item::Task(with_networks(&task, &networks)),
            Self::Data(version) => match version.spec.kind {
                DataKind::Secret => Item::Secret((&*version).into()),
                DataKind::Config => Item::Config((&*version).into()),
            },
            Self::RemovedTask(id) => Item::Task(wire::Task { id: id.into(), ..Default::default() }),
            Self::RemovedData(DataKind::Secret, id) => {
                Item::Secret(wire::Secret { id: id.into(), ..Default::default() })
            }
            Self::RemovedData(DataKind::Config, id) => {
                Item::Config(wire::Config { id: id.into(), ..Default::default() })
            }
        };
        AssignmentChange { assignment: Some(Assignment { item: Some(item) }), action: action.into() }
    }
}

fn with_networks(task: &Task, networks: &[Arc<Network>]) -> wire::Task {
    let mut task = wire::Task::from(task);
    for attachment in &mut task.networks {
        let named = attachment.network.as_ref().map(|network| network.id.as_str());
        if let Some(network) = networks.iter().find(|network| Some(network.id.as_str()) == named) {
            attachment.network = Some(wire::Network::from(&**network));
        }
    }
    task
}
