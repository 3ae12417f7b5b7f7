//! Indexes from which the allocator and the scheduler plan, so that they need not read the tasks that already run.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{NodeId, ServiceId, Task, TaskId, TaskState};

use super::Tables;
use super::index::Index;
use super::service_tasks::ServiceTasks;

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
    /// The tasks that wait for addresses, and for a node.
    new: ServiceTasks,
    pending: ServiceTasks,
    /// Sums that are zero have no entry.
    loads: OrdMap<NodeId, NodeLoad>,
    service_loads: OrdMap<(ServiceId, NodeId), ServiceLoad>,
    service_totals: OrdMap<ServiceId, ServiceLoad>,
    failed: Index<ServiceId, TaskId>,
    with_exclusive_resources: Index<NodeId, TaskId>,
    node_faults: Index<NodeId, TaskId>,
}

impl SchedulingIndexes {
    pub(super) fn replace(&mut self, before: Option<&Arc<Task>>, after: Option<&Arc<Task>>) {
        for (waiting, state) in [(&mut self.new, TaskState::New), (&mut self.pending, TaskState::Pending)] {
            let waits = |task: &&Arc<Task>| task.status.state == state && task.desired <= TaskState::Running;
            waiting.replace(before.filter(waits), after.filter(waits));
        }
        // A task never changes its node.
        let Some(Task { id, service, node: Some(node), .. }) = after.or(before).map(Arc::as_ref) else {
            return;
        };
        let [before, after] = [before, after].map(|task| task.filter(|task| task.node.is_some()));
        update_sum(&mut self.loads, node.clone(), before, after);
        update_sum(&mut self.service_loads, (service.clone(), node.clone()), before, after);
        update_sum(&mut self.service_totals, service.clone(), before, after);

        let on_node = || (node.clone(), id.clone());
        self.failed.replace(before, after, |task| has_failed(task).then(|| (service.clone(), id.clone())));
        self.with_exclusive_resources
            .replace(before, after, |task| has_exclusive_resources(task).then(on_node));
        self.node_faults.replace(before, after, |task| task.status.is_node_fault().then(on_node));
    }

    fn waiting(&self, state: TaskState) -> Option<&ServiceTasks> {
        match state {
            TaskState::New => Some(&self.new),
            TaskState::Pending => Some(&self.pending),
            _ => None,
        }
    }
}

/// A sum over placed tasks.
trait Load: Copy + Default + PartialEq {
    fn of(task: &Task) -> Self;
    fn replace(&mut self, before: Self, after: Self);
}

impl Load for NodeLoad {
    fn of(task: &Task) -> Self {
        Self {
            live_tasks: (task.desired <= TaskState::Running).into(),
            nano_cpus: task.spec.reservations.nano_cpus.into(),
            memory_bytes: task.spec.reservations.memory_bytes.into(),
        }
    }

    fn replace(&mut self, before: Self, after: Self) {
        self.live_tasks = self.live_tasks - before.live_tasks + after.live_tasks;
        self.nano_cpus = self.nano_cpus - before.nano_cpus + after.nano_cpus;
        self.memory_bytes = self.memory_bytes - before.memory_bytes + after.memory_bytes;
    }
}

impl Load for ServiceLoad {
    fn of(task: &Task) -> Self {
        let is_live = task.desired <= TaskState::Running;
        Self { live: is_live.into(), starting: (is_live && task.status.state < TaskState::Running).into() }
    }

    fn replace(&mut self, before: Self, after: Self) {
        self.live = self.live - before.live + after.live;
        self.starting = self.starting - before.starting + after.starting;
    }
}

fn update_sum<K: Ord + Clone, L: Load>(
    sums: &mut OrdMap<K, L>,
    key: K,
    before: Option<&Arc<Task>>,
    after: Option<&Arc<Task>>,
) {
    let load = |task: Option<&Arc<Task>>| {
        task.filter(|task| task.is_placed()).map_or_else(L::default, |task| L::of(task))
    };
    let (before, after) = (load(before), load(after));
    if before == after {
        return;
    }
    let Some(sum) = sums.get_mut(&key) else {
        sums.insert(key, after);
        return;
    };
    sum.replace(before, after);
    if *sum == L::default() {
        sums.remove(&key);
    }
}

impl Tables {
    /// Tasks in `state` that were not told to stop. `New` tasks wait for addresses, and `Pending` ones for a node. Other
    /// states have none.
    pub fn waiting_tasks(&self, state: TaskState) -> impl Iterator<Item = &Arc<Task>> {
        self.scheduling.waiting(state).into_iter().flat_map(ServiceTasks::tasks)
    }

    /// The [waiting tasks](Self::waiting_tasks) of one service.
    pub fn waiting_tasks_of(
        &self,
        service: &ServiceId,
        state: TaskState,
    ) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let tasks = self.scheduling.waiting(state).and_then(|waiting| waiting.get(service));
        tasks.into_iter().flat_map(OrdMap::values).map(|task| &task.0)
    }

    /// The number of the service's tasks that wait for addresses or for a node.
    pub fn waiting_task_count(&self, service: &ServiceId) -> usize {
        let SchedulingIndexes { new, pending, .. } = &self.scheduling;
        [new, pending].iter().filter_map(|waiting| waiting.get(service)).map(OrdMap::len).sum()
    }

    /// The service's load on all nodes together.
    pub fn service_load(&self, service: &ServiceId) -> ServiceLoad {
        self.scheduling.service_totals.get(service).copied().unwrap_or_default()
    }

    pub fn node_load(&self, node: &NodeId) -> NodeLoad {
        self.scheduling.loads.get(node).copied().unwrap_or_default()
    }

    pub fn service_load_on(&self, service: &ServiceId, node: &NodeId) -> ServiceLoad {
        self.scheduling.service_loads.get(&(service.clone(), node.clone())).copied().unwrap_or_default()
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
        self.scheduling.with_exclusive_resources.pairs().filter_map(|(_, id)| self.task(id))
    }

    /// Nodes with a task that could not start because of its node.
    pub fn nodes_with_faults(&self) -> impl Iterator<Item = &NodeId> {
        self.scheduling.node_faults.keys()
    }
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

fn has_exclusive_resources(task: &Task) -> bool {
    task.is_placed() && (task.host_ports().next().is_some() || !task.generic_resources.is_empty())
}
