//! Running sums over the placed tasks, by node and by service. The scheduler ranks nodes by them.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{NodeId, ServiceId, Task, TaskState};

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

/// Sums that are zero have no entry.
#[derive(Clone, Default, PartialEq)]
pub struct Loads {
    by_node: OrdMap<NodeId, NodeLoad>,
    by_service: OrdMap<ServiceId, ServiceLoad>,
    by_service_and_node: OrdMap<(ServiceId, NodeId), ServiceLoad>,
}

impl Loads {
    pub fn on_node(&self, node: &NodeId) -> NodeLoad {
        self.by_node.get(node).copied().unwrap_or_default()
    }

    /// The service's load on all nodes together.
    pub fn of_service(&self, service: &ServiceId) -> ServiceLoad {
        self.by_service.get(service).copied().unwrap_or_default()
    }

    pub fn of_service_on(&self, service: &ServiceId, node: &NodeId) -> ServiceLoad {
        self.by_service_and_node.get(&(service.clone(), node.clone())).copied().unwrap_or_default()
    }

    /// The nodes with a live task of the service.
    pub fn of_service_by_node(&self, service: &ServiceId) -> impl Iterator<Item = (&NodeId, ServiceLoad)> {
        let loads = self.by_service_and_node.range((service.clone(), NodeId::from(""))..);
        loads.take_while(move |((of, _), _)| of == service).map(|((_, node), load)| (node, *load))
    }

    pub(super) fn replace(
        &mut self,
        node: &NodeId,
        service: &ServiceId,
        before: Option<&Arc<Task>>,
        after: Option<&Arc<Task>>,
    ) {
        update_sum(&mut self.by_node, node.clone(), before, after);
        update_sum(&mut self.by_service, service.clone(), before, after);
        update_sum(&mut self.by_service_and_node, (service.clone(), node.clone()), before, after);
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
    let before = load(before);
    let after = load(after);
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
