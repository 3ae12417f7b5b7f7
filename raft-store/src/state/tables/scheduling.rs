//! Indexes from which the allocator and the scheduler plan, so that they need not read the tasks that already run.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use proto::model::{NodeId, ServiceId, Task, TaskId, TaskState};

use super::Tables;
use super::index::Index;

/// The sums over the tasks that are placed on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeLoad {
    /// The tasks that were not told to stop.
    pub live_tasks: u64,
    /// The reservations, which a task holds until it has ended.
    pub nano_cpus: u128,
    pub memory_bytes: u128,
}

/// The tasks of one service that are placed on a node, and were not told to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceLoad {
    pub live: u64,
    /// The live tasks that do not run yet.
    pub starting: u64,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct SchedulingIndexes {
    waiting: Index<TaskState, (ServiceId, TaskId)>,
    /// A node without load has no entry.
    loads: OrdMap<NodeId, NodeLoad>,
    service_loads: OrdMap<(ServiceId, NodeId), ServiceLoad>,
    failed: Index<ServiceId, TaskId>,
    with_exclusive_resources: OrdSet<TaskId>,
    node_faults: Index<NodeId, TaskId>,
}

impl SchedulingIndexes {
    pub(super) fn add(&mut self, task: &Task) {
        if is_waiting(task) {
            self.waiting.insert(&task.status.state, (task.service.clone(), task.id.clone()));
        }
        let Some(node) = &task.node else { return };
        if let Some(load) = load_of(task) {
            let sum = self.loads.entry(node.clone()).or_default();
            sum.live_tasks += load.live_tasks;
            sum.nano_cpus += load.nano_cpus;
            sum.memory_bytes += load.memory_bytes;
        }
        if is_live(task) {
            let sum = self.service_loads.entry((task.service.clone(), node.clone())).or_default();
            sum.live += 1;
            sum.starting += u64::from(task.status.state < TaskState::Running);
        }
        if has_failed(task) {
            self.failed.insert(&task.service, task.id.clone());
        }
        if has_exclusive_resources(task) {
            self.with_exclusive_resources.insert(task.id.clone());
        }
        if task.status.is_node_fault() {
            self.node_faults.insert(node, task.id.clone());
        }
    }

    pub(super) fn remove(&mut self, task: &Task) {
        if is_waiting(task) {
            self.waiting.remove(&task.status.state, &(task.service.clone(), task.id.clone()));
        }
        let Some(node) = &task.node else { return };
        if let Some(load) = load_of(task)
            && let Some(sum) = self.loads.get_mut(node)
        {
            sum.live_tasks -= load.live_tasks;
            sum.nano_cpus -= load.nano_cpus;
            sum.memory_bytes -= load.memory_bytes;
            if *sum == NodeLoad::default() {
                self.loads.remove(node);
            }
        }
        let key = (task.service.clone(), node.clone());
        if is_live(task)
            && let Some(sum) = self.service_loads.get_mut(&key)
        {
            sum.live -= 1;
            sum.starting -= u64::from(task.status.state < TaskState::Running);
            if sum.live == 0 {
                self.service_loads.remove(&key);
            }
        }
        if has_failed(task) {
            self.failed.remove(&task.service, &task.id);
        }
        if has_exclusive_resources(task) {
            self.with_exclusive_resources.remove(&task.id);
        }
        if task.status.is_node_fault() {
            self.node_faults.remove(node, &task.id);
        }
    }
}

impl Tables {
    /// Tasks in `state` that were not told to stop. Those that are `New` wait for addresses, and those that are `Pending`
    /// for a node. Other states have none.
    pub fn waiting_tasks(&self, state: TaskState) -> impl Iterator<Item = &Arc<Task>> {
        self.scheduling.waiting.get(&state).into_iter().flatten().filter_map(|(_, id)| self.task(id))
    }

    /// The [waiting tasks](Self::waiting_tasks) of one service.
    pub fn waiting_tasks_of<'a>(
        &'a self,
        service: &'a ServiceId,
        state: TaskState,
    ) -> impl Iterator<Item = &'a Arc<Task>> {
        let ids = self.scheduling.waiting.get(&state).into_iter();
        let ids = ids.flat_map(|ids| ids.range((service.clone(), TaskId::from(""))..));
        ids.take_while(move |(of, _)| of == service).filter_map(|(_, id)| self.task(id))
    }

    pub fn node_load(&self, node: &NodeId) -> NodeLoad {
        self.scheduling.loads.get(node).copied().unwrap_or_default()
    }

    /// The nodes with a live task of the service.
    pub fn service_loads(&self, service: &ServiceId) -> impl Iterator<Item = (&NodeId, ServiceLoad)> {
        let loads = self.scheduling.service_loads.range((service.clone(), NodeId::from(""))..);
        loads.take_while(move |((of, _), _)| of == service).map(|((_, node), load)| (node, *load))
    }

    /// Tasks of the service that have failed on a node, or were rejected by it.
    pub fn failed_tasks(&self, service: &ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.scheduling.failed.get(service).into_iter().flatten().filter_map(|id| self.task(id))
    }

    /// Placed tasks that hold ports in host mode or generic resources.
    pub fn tasks_with_exclusive_resources(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.scheduling.with_exclusive_resources.iter().filter_map(|id| self.task(id))
    }

    /// Nodes with a task that could not start because of its node.
    pub fn nodes_with_faults(&self) -> impl Iterator<Item = &NodeId> {
        self.scheduling.node_faults.keys()
    }
}

fn is_waiting(task: &Task) -> bool {
    task.status.state <= TaskState::Pending && task.desired <= TaskState::Running
}

fn is_live(task: &Task) -> bool {
    task.is_placed() && task.desired <= TaskState::Running
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Returns `None` if the task adds nothing to its node's load.
fn load_of(task: &Task) -> Option<NodeLoad> {
    let load = NodeLoad {
        live_tasks: (task.desired <= TaskState::Running).into(),
        nano_cpus: task.spec.reservations.nano_cpus.into(),
        memory_bytes: task.spec.reservations.memory_bytes.into(),
    };
    (task.is_placed() && load != NodeLoad::default()).then_some(load)
}

fn has_exclusive_resources(task: &Task) -> bool {
    task.is_placed() && (task.host_ports().next().is_some() || !task.generic_resources.is_empty())
}
