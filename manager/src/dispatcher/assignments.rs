//! Sends a node its assignments: the full set first, then differences.
//!
//! A task is assigned to a node from the state `assigned` on until the task is removed from the store. A task that has
//! ended stays assigned, since the node keeps its output for as long. A task is sent again when something has changed
//! that the node must know. A change of its status is not sent: that came from the node itself.
//!
//! A node has a version of a secret or config while one of its tasks needs it and has not ended. In a difference the
//! version comes before the task. The full set has only the tasks, and their data follow it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::Stream;
use proto::model::{Network, NetworkId, NodeId, Task, TaskId, TaskState};
use proto::wire::AssignmentsMessage;
use raft_store::{Commit, Object, Tables};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::needed_data::NeededData;
use super::outbox::{Change, Outbox};
use crate::fanout::{BatchWindow, NoHistory, PendingChanges, Subscription};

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
    tasks: BTreeMap<TaskId, SentTask>,
    data: NeededData,
    outbox: Outbox,
}

/// A task as it was last looked at. The node knows it in this form, but for the status.
struct SentTask {
    task: Arc<Task>,
    networks: Vec<Arc<Network>>,
}

impl Assigned {
    pub fn new(node: NodeId) -> Self {
        Self { node, tasks: BTreeMap::new(), data: NeededData::default(), outbox: Outbox::default() }
    }

    /// Returns the first message. The data of its tasks are left to [`Self::next_message`].
    pub fn complete(&mut self, tables: &Tables) -> AssignmentsMessage {
        self.update(tables, ChangedTasks { all: true, ..ChangedTasks::default() });
        self.outbox.complete()
    }

    /// Queues what has changed for the node.
    pub fn update(&mut self, tables: &Tables, changed: ChangedTasks) {
        let mut tasks = changed.tasks;
        if changed.all {
            tasks.extend(self.tasks.keys().cloned());
            tasks.extend(tables.tasks_by_node(&self.node).map(|task| task.id.clone()));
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
        let earlier = self.tasks.remove(&id);
        if let Some(earlier) = &earlier {
            self.data.release(&earlier.task);
        }
        let Some(task) = tables.task(&id).filter(|task| self.is_assigned(task)) else {
            if earlier.is_some() {
                self.outbox.push(Change::RemovedTask(id));
            }
            return;
        };
        for version in self.data.add(task).iter().filter_map(|version| tables.data_object(version)) {
            self.outbox.push(Change::Data(Arc::clone(version)));
        }
        let sent = SentTask { task: Arc::clone(task), networks: networks(tables, task) };
        if !earlier.is_some_and(|earlier| earlier.is_same_for_node(&sent)) {
            self.outbox.push(Change::Task(Arc::clone(task), sent.networks.clone()));
        }
        self.tasks.insert(id, sent);
    }

    fn is_assigned(&self, task: &Task) -> bool {
        task.node.as_ref() == Some(&self.node) && task.status.state >= TaskState::Assigned
    }
}

impl SentTask {
    /// Compares all that the node must know. The status is not part of that.
    fn is_same_for_node(&self, other: &Self) -> bool {
        let (a, b) = (&*self.task, &*other.task);
        let same_task = a.desired == b.desired
            && a.attachments == b.attachments
            && a.endpoint == b.endpoint
            && a.annotations == b.annotations
            && a.service_annotations == b.service_annotations
            && a.log_driver == b.log_driver
            && a.generic_resources == b.generic_resources
            && (Arc::ptr_eq(&a.spec, &b.spec) || a.spec == b.spec);
        let same_networks = self.networks.len() == other.networks.len()
            && self.networks.iter().zip(&other.networks).all(|(a, b)| a.spec == b.spec && a.state == b.state);
        same_task && same_networks
    }
}

fn networks(tables: &Tables, task: &Task) -> Vec<Arc<Network>> {
    let attached = task.attachments.iter().map(|attachment| &attachment.network);
    attached.filter_map(|network| tables.network(network).cloned()).collect()
}

/// The tasks of a node that may have changed.
#[derive(Debug, Default)]
pub struct ChangedTasks {
    tasks: BTreeSet<TaskId>,
    /// Commits were missed: every task may have changed.
    all: bool,
}

/// The tasks that a commit affects, by node.
pub struct AffectedTasks(BTreeMap<NodeId, BTreeSet<TaskId>>);

impl AffectedTasks {
    fn add_task(&mut self, task: &Task) {
        if let Some(node) = &task.node {
            self.0.entry(node.clone()).or_default().insert(task.id.clone());
        }
    }

    fn add_tasks_of_network(&mut self, tables: &Tables, network: &NetworkId) {
        for task in tables.tasks_by_network(network) {
            self.add_task(task);
        }
    }
}

impl PendingChanges for ChangedTasks {
    type Affected = AffectedTasks;
    type History = NoHistory<AffectedTasks>;

    fn affected(commit: &Commit) -> Option<AffectedTasks> {
        let mut affected = AffectedTasks(BTreeMap::new());
        for change in &commit.changes {
            match change.object() {
                Object::Task(task) => affected.add_task(task),
                Object::Network(network) => affected.add_tasks_of_network(&commit.view, &network.id),
                _ => {}
            }
        }
        (!affected.0.is_empty()).then_some(affected)
    }

    fn nodes<'a>(
        affected: &'a AffectedTasks,
        _: &'a Self::History,
    ) -> Option<impl Iterator<Item = &'a NodeId>> {
        Some(affected.0.keys())
    }

    fn note(&mut self, node: &NodeId, affected: &AffectedTasks) -> bool {
        let Some(tasks) = affected.0.get(node) else { return false };
        self.tasks.extend(tasks.iter().cloned());
        true
    }

    fn resync(&mut self) {
        self.all = true;
    }
}
