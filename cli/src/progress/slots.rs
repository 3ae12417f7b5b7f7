//! Groups the tasks of a service by the place that they fill.

use std::collections::BTreeMap;

use anyhow::Result;
use proto::model::{Mode, NodeId, Service, Slot, Task, TaskId, TaskState};
use proto::wire::list_tasks_request::Filters;

use crate::client::{Client, resolve};

/// Identifies a place for one task: a slot of a replicated service, or a node of a global one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotKey {
    Slot(Slot),
    Node(Option<NodeId>),
}

impl SlotKey {
    pub fn label(&self, total: usize) -> String {
        match self {
            Self::Slot(Slot(slot)) => format!("{slot}/{total}"),
            Self::Node(node) => node.as_ref().map_or("?", |node| node.as_str()).chars().take(12).collect(),
        }
    }
}

/// The tasks of each slot, the newest last.
pub type Slots = BTreeMap<SlotKey, Vec<Task>>;

pub async fn tasks_of(client: &Client, service: &Service) -> Result<Vec<Task>> {
    resolve::tasks(client, Filters { service_ids: vec![service.id.to_string()], ..Default::default() }).await
}

pub fn group_by_slot(service: &Service, mut tasks: Vec<Task>) -> Slots {
    tasks.sort_by_key(|task| task.meta.created_at);
    let mut slots = Slots::new();
    if let Mode::Replicated { replicas } = service.spec.mode {
        slots.extend((1..=replicas).map(|slot| (SlotKey::Slot(Slot(slot)), Vec::new())));
    }
    for task in tasks {
        let is_global = service.spec.mode.is_global();
        let key = if is_global { SlotKey::Node(task.node.clone()) } else { SlotKey::Slot(task.slot) };
        slots.entry(key).or_default().push(task);
    }
    slots
}

/// The newest task of a slot that the managers want to run.
pub fn current_task(tasks: &[Task]) -> Option<&Task> {
    tasks.iter().rev().find(|task| task.desired < TaskState::Shutdown)
}

/// Returns whether the task has failed or was rejected. One whose node lacks a path has not if the next task can go to
/// another node.
pub fn has_failed(service: &Service, task: &Task) -> bool {
    let moves_on = task.status.is_missing_path() && !service.spec.mode.is_global();
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected) && !moves_on
}

/// The task of a slot that waits for a node, if its status says why.
pub fn pending_task(tasks: &[Task]) -> Option<&Task> {
    current_task(tasks).filter(|task| task.status.state <= TaskState::Pending && !task.status.err.is_empty())
}

pub fn find<'a>(slots: &'a Slots, id: Option<&TaskId>) -> Option<&'a Task> {
    slots.values().flatten().find(|task| Some(&task.id) == id)
}

pub fn exit_code(task: &Task) -> i32 {
    task.status.container.as_ref().map_or(0, |container| container.exit_code)
}
