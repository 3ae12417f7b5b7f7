//! Sends a node its assignments: the full set first, then differences.
//!
//! A task is assigned to a node from the state `assigned` on until the task is removed from the store. A task that has
//! ended stays assigned, since the node keeps its output for as long. A task is sent again when its desired state or
//! one of its networks has changed. Otherwise only the status of an assigned task changes, which comes from the node itself.
//! A node with the capability `desired-states` gets only the new desired state of a task that has not ended.
//!
//! A node has a version of a secret or config while one of its tasks needs it and has not ended. In a difference the
//! version comes before the task. The full set has only the tasks, and their data follow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::Stream;
use proto::capabilities::Capability;
use proto::model::{Network, NetworkId, NodeId, Task, TaskId, TaskSpec, TaskState};
use proto::wire::AssignmentsMessage;
use raft_store::{Commit, Object, Tables};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::needed_data::{NeededData, needs_data};
use super::outbox::{Change, Outbox};
use crate::infra::nodes::fanout::{BatchWindow, NoHistory, PendingChanges, Subscription};
use crate::infra::reconcile::versions;

pub fn messages(
    node: NodeId,
    changes: Subscription<ChangedTasks>,
    mut window: BatchWindow,
    session_ended: CancellationToken,
) -> impl Stream<Item = Result<AssignmentsMessage, Status>> + Send {
    async_stream::stream! {
        let mut assigned = Assigned::new(node);
        changes.give_way().await;
        let first = changes.read(|view, changed, _| {
            *changed = ChangedTasks::default();
            view
        });
        let complete = assigned.complete(&first);
        // The view would keep the data of deleted versions in memory for as long as the stream lasts.
        drop(first);
        yield Ok(complete);
        loop {
            while !session_ended.is_cancelled() {
                let Some(message) = assigned.next_message() else { break };
                yield Ok(message);
            }
            if let Err(end) = changes.next_batch(&mut window, &session_ended).await {
                yield Err(end);
                return;
            }
            let (changed, view) = changes.read(|view, changed, _| (std::mem::take(changed), view));
            assigned.update(&view, changed);
        }
    }
}

/// The assignments that were sent to a node.
pub struct Assigned {
    node: NodeId,
    reads_desired_states: bool,
    tasks: BTreeMap<TaskId, SentTask>,
    data: NeededData,
    outbox: Outbox,
}

/// The parts of an assignment that can change. Keeping the whole task would keep an outdated copy of it in memory.
struct SentTask {
    desired: TaskState,
    networks: Vec<Arc<Network>>,
    /// The spec, while the node needs its secrets and configs.
    data: Option<Arc<TaskSpec>>,
}

impl Assigned {
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            reads_desired_states: false,
            tasks: BTreeMap::new(),
            data: NeededData::default(),
            outbox: Outbox::default(),
        }
    }

    /// Returns the first message. The data of its tasks are left to [`Self::next_message`].
    pub fn complete(&mut self, tables: &Tables) -> AssignmentsMessage {
        self.reads_desired_states =
            tables.node(&self.node).is_some_and(|node| node.has_reported(Capability::DesiredStates));
        self.update(tables, ChangedTasks { all: true, ..ChangedTasks::default() });
        self.outbox.complete()
    }

    /// Queues what has changed for the node. The messages of the last update must have been taken.
    pub fn update(&mut self, tables: &Tables, changed: ChangedTasks) {
        let mut tasks = changed.tasks;
        if changed.all {
            tasks.extend(self.tasks.keys().cloned());
            tasks.extend(tables.tasks().by_node(&self.node).map(|task| task.id.clone()));
        }
        tasks.into_iter().for_each(|id| self.update_task(tables, id));
        for (kind, id) in self.data.take_unneeded() {
            self.outbox.push(Change::RemovedData(kind, id));
        }
    }

    /// Returns none if the node has been sent everything.
    pub fn next_message(&mut self) -> Option<AssignmentsMessage> {
        self.outbox.next_message()
    }

    fn update_task(&mut self, tables: &Tables, id: TaskId) {
        let Some(task) = tables.task(&id).filter(|task| assigned_node(task) == Some(&self.node)) else {
            if let Some(earlier) = self.tasks.remove(&id) {
                earlier.data.iter().for_each(|spec| self.data.release(spec));
                self.outbox.push(Change::RemovedTask(id));
            }
            return;
        };
        let data = needs_data(task).then(|| Arc::clone(&task.spec));
        let new_versions = data.iter().flat_map(|spec| self.data.add(spec));
        for version in new_versions.filter_map(|version| tables.data_objects().get(&version)) {
            self.outbox.push(Change::Data(Arc::clone(version)));
        }
        let sent = SentTask { desired: task.desired, networks: networks(tables, task), data };
        match self.tasks.get(&id).filter(|earlier| earlier.has_networks_of(&sent)) {
            Some(earlier) if earlier.desired == task.desired => {}
            Some(_) if self.reads_desired_states && task.is_placed() => self.outbox.push_desired_state(task),
            _ => self.outbox.push(Change::Task(Arc::clone(task), sent.networks.clone())),
        }
        if let Some(spec) = self.tasks.insert(id, sent).and_then(|earlier| earlier.data) {
            self.data.release(&spec);
        }
    }
}

impl SentTask {
    fn has_networks_of(&self, other: &Self) -> bool {
        self.networks.len() == other.networks.len()
            && self.networks.iter().zip(&other.networks).all(|(a, b)| a.spec == b.spec && a.state == b.state)
    }
}

fn assigned_node(task: &Task) -> Option<&NodeId> {
    task.node.as_ref().filter(|_| task.status.state >= TaskState::Assigned)
}

/// A change of a task concerns its node only if it changes this value.
fn assignment(task: Option<&Arc<Task>>) -> Option<(TaskState, bool)> {
    task.filter(|task| assigned_node(task).is_some()).map(|task| (task.desired, needs_data(task)))
}

fn networks(tables: &Tables, task: &Task) -> Vec<Arc<Network>> {
    let attached = task.attachments.iter().map(|attachment| &attachment.network);
    attached.filter_map(|network| tables.networks().get(network).cloned()).collect()
}

/// The tasks of a node that may have changed.
#[derive(Debug, Default)]
pub struct ChangedTasks {
    tasks: BTreeSet<TaskId>,
    /// Commits were missed: every task may have changed.
    all: bool,
}

/// The tasks that a commit affects.
#[derive(Default)]
pub struct AffectedTasks {
    /// In commit order, which is usually slot order. Streams are woken in this order, so a later batch of reports
    /// updates neighbouring entries in the store's trees.
    nodes: Vec<NodeId>,
    by_node: BTreeMap<NodeId, Vec<TaskId>>,
}

impl AffectedTasks {
    fn add_task(&mut self, task: &Task) {
        let Some(node) = &task.node else { return };
        let tasks = self.by_node.entry(node.clone()).or_default();
        if tasks.is_empty() {
            self.nodes.push(node.clone());
        }
        tasks.push(task.id.clone());
    }

    fn add_tasks_of_network(&mut self, tables: &Tables, network: &NetworkId) {
        for task in tables.tasks().by_network(network) {
            self.add_task(task);
        }
    }
}

impl PendingChanges for ChangedTasks {
    type Affected = AffectedTasks;
    type History = NoHistory<AffectedTasks>;

    fn affected(commit: &Commit) -> Option<AffectedTasks> {
        let mut affected = AffectedTasks::default();
        for change in &commit.changes {
            let (before, after) = versions(change, Object::as_task);
            match change.object() {
                Object::Task(task) if assignment(before) != assignment(after) => affected.add_task(task),
                Object::Network(network) => affected.add_tasks_of_network(&commit.view, &network.id),
                _ => {}
            }
        }
        (!affected.nodes.is_empty()).then_some(affected)
    }

    fn nodes<'a>(
        affected: &'a AffectedTasks,
        _: &'a Self::History,
    ) -> Option<impl Iterator<Item = &'a NodeId>> {
        Some(affected.nodes.iter())
    }

    fn note(&mut self, node: &NodeId, affected: &AffectedTasks) -> bool {
        let Some(tasks) = affected.by_node.get(node) else { return false };
        self.tasks.extend(tasks.iter().cloned());
        true
    }

    fn resync(&mut self) {
        self.all = true;
    }
}
