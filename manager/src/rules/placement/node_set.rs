//! The nodes with their free resources and tasks, while a plan hands out their room.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::{Duration, SystemTime};

use proto::model::{
    GenericResource, Node, NodeCondition, NodeConditions, NodeId, Platform, Resources, ServiceId, Task,
};
use raft_store::{ServiceLoad, Tables};

use super::generic_resources::GenericResources;
use super::host_ports::HostPorts;
use super::node_faults::NodeFaults;
use super::predecessor;
use crate::rules::availability::accepts_tasks;

/// The time after which a failed task no longer counts against its node.
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(5 * 60);

/// The memory that a task takes even if it reserves none: its shim, its logger and its namespaces.
const MIN_TASK_BYTES: u64 = 8 << 20;

/// Nodes are named by their index.
pub struct NodeSet<'a> {
    view: &'a Tables,
    nodes: Vec<NodeInfo<'a>>,
    by_id: HashMap<&'a NodeId, usize>,
    /// The tasks of the services that are planned, on each node that has any.
    tasks_by_service: BTreeMap<&'a ServiceId, BTreeMap<usize, TaskCount>>,
}

pub struct NodeInfo<'a> {
    pub node: &'a Node,
    pub accepts_tasks: bool,
    /// The resources that no task has reserved.
    pub free: Resources,
    pub ports: HostPorts<'a>,
    pub generic_resources: GenericResources<'a>,
    /// The number of live tasks of all services.
    pub live_tasks: u64,
    memory_bytes: u64,
    /// The node could not start tasks lately, and gets only those that fit on no other.
    pub is_avoided: bool,
    /// The conditions that count against the node. Unlike a fault, they make no task leave its volumes.
    pub conditions: NodeConditions,
}

/// The tasks of one service on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCount {
    pub live: u64,
    /// The tasks that run only until their successors are prepared. They are not among `live`.
    pub leaving: u64,
    /// The live tasks that do not run yet.
    pub starting: u64,
    pub recent_failures: u64,
    /// A node of the same platform has found no variant of the service's image.
    pub has_wrong_platform: bool,
}

impl<'a> NodeSet<'a> {
    /// Tasks are counted by service for `services` only.
    pub fn new(view: &'a Tables, services: &HashSet<&'a ServiceId>, now: SystemTime) -> Self {
        let nodes = Vec::from_iter(view.nodes().iter().map(|node| NodeInfo::new(view, node)));
        let by_id = nodes.iter().enumerate().map(|(index, info)| (&info.node.id, index)).collect();
        let mut set = Self { view, nodes, by_id, tasks_by_service: BTreeMap::default() };
        for task in view.tasks().with_exclusive_resources() {
            let Some(info) = set.node_of(task) else { continue };
            info.ports.reserve(task);
            info.generic_resources.reserve(task);
        }
        services.iter().for_each(|service| set.count_tasks(service, now));
        for node in view.tasks().nodes_with_faults() {
            let Some(index) = set.index_of(node) else { continue };
            let mut faults = NodeFaults::default();
            view.tasks().by_node(node).for_each(|task| faults.count(task));
            set.nodes[index].is_avoided = faults.is_avoided(now);
        }
        set.excuse_common_clock_skew();
        set
    }

    /// If most clocks differ from the leader's, the leader's is wrong, and its node must not get all tasks.
    fn excuse_common_clock_skew(&mut self) {
        let skewed = self.nodes.iter().filter(|info| info.conditions.has(NodeCondition::ClockSkew)).count();
        if 2 * skewed <= self.nodes.len() {
            return;
        }
        for info in &mut self.nodes {
            info.conditions = info.conditions.iter().filter(|it| *it != NodeCondition::ClockSkew).collect();
        }
    }

    fn count_tasks(&mut self, service: &'a ServiceId, now: SystemTime) {
        let counts = self.tasks_by_service.entry(service).or_default();
        for (node, ServiceLoad { live, starting }) in self.view.tasks().load().of_service_by_node(service) {
            let Some(index) = self.by_id.get(node) else { continue };
            counts.insert(*index, TaskCount { live, starting, ..TaskCount::default() });
        }
        for task in self.view.tasks().failed(service).filter(|task| counts_against_node(task, now)) {
            let Some(index) = task.node.as_ref().and_then(|node| self.by_id.get(node)) else { continue };
            counts.entry(*index).or_default().recent_failures += 1;
        }

        for platform in wrong_platforms(self.view, service, now) {
            for (index, info) in self.nodes.iter().enumerate() {
                if platform_of(info.node) == Some(platform) {
                    counts.entry(index).or_default().has_wrong_platform = true;
                }
            }
        }
    }

    fn count_mut(&mut self, service: &'a ServiceId, index: usize) -> &mut TaskCount {
        self.tasks_by_service.entry(service).or_default().entry(index).or_default()
    }

    fn node_of(&mut self, task: &Task) -> Option<&mut NodeInfo<'a>> {
        let index = self.index_of(task.node.as_ref()?)?;
        Some(&mut self.nodes[index])
    }

    /// Ranks the nodes as if the task that `successor` replaces had stopped, so that an update keeps the
    /// service's spread.
    pub fn discount_predecessor(&mut self, successor: &Task) {
        let old = predecessor::of(self.view, successor);
        let Some(index) = old.and_then(|old| self.index_of(old.node.as_ref()?)) else { return };
        let counts = self.tasks_by_service.get_mut(&successor.service);
        if let Some(count) = counts.and_then(|counts| counts.get_mut(&index)).filter(|count| count.live > 0) {
            count.live -= 1;
            count.leaving += 1;
            self.nodes[index].live_tasks -= 1;
        }
    }

    /// Runs `plan` as if `old` had ended. `old` is a discounted predecessor on the node at `index`.
    pub fn without<T>(&mut self, index: usize, old: &'a Task, plan: impl FnOnce(&mut Self) -> T) -> T {
        let leaving = self.tasks_of(&old.service, index).leaving;
        self.count_mut(&old.service, index).leaving = leaving.saturating_sub(1);
        let info = &mut self.nodes[index];
        info.ports.release(old);
        info.generic_resources.release(old, info.node);
        info.release(&old.spec.reservations);

        let planned = plan(self);

        self.count_mut(&old.service, index).leaving = leaving;
        let info = &mut self.nodes[index];
        info.ports.reserve(old);
        info.generic_resources.reserve(old);
        info.reserve(&old.spec.reservations);
        planned
    }

    /// Overrides the node's availability, for a task that is exempt from it.
    pub fn set_accepts_tasks(&mut self, index: usize, accepts_tasks: bool) {
        self.nodes[index].accepts_tasks = accepts_tasks;
    }

    /// Counts `task`, which the plan has placed on the node.
    pub fn place(&mut self, index: usize, task: &'a Task) {
        let info = &mut self.nodes[index];
        info.ports.reserve(task);
        info.reserve(&task.spec.reservations);
        info.live_tasks += 1;
        let count = self.count_mut(&task.service, index);
        count.live += 1;
        count.starting += 1;
    }

    /// Chooses the ports in host mode that a placed task leaves open.
    pub fn take_ports(&mut self, index: usize, task: &'a Task) -> Vec<u16> {
        self.nodes[index].ports.choose(task, self.view)
    }

    /// Chooses the generic resources of a placed task.
    pub fn take_generic_resources(&mut self, index: usize, task: &Task) -> Vec<GenericResource> {
        self.nodes[index].generic_resources.choose(&task.spec)
    }

    pub fn index_of(&self, node: &NodeId) -> Option<usize> {
        self.by_id.get(node).copied()
    }

    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn info(&self, index: usize) -> &NodeInfo<'a> {
        &self.nodes[index]
    }

    pub fn tasks_of(&self, service: &ServiceId, index: usize) -> TaskCount {
        self.tasks_by_service.get(service).and_then(|counts| counts.get(&index)).copied().unwrap_or_default()
    }

    /// The tasks of the service on each node, in the order of the indexes.
    pub fn tasks_on_all(&self, service: &ServiceId) -> impl Iterator<Item = TaskCount> {
        let mut counts = self.tasks_by_service.get(service).into_iter().flatten().peekable();
        (0..self.len()).map(move |index| {
            counts.next_if(|(at, _)| **at == index).map(|(_, count)| *count).unwrap_or_default()
        })
    }
}

impl<'a> NodeInfo<'a> {
    fn new(view: &Tables, node: &'a Node) -> Self {
        let load = view.tasks().load().on_node(&node.id);
        let without = |all: u64, reserved: u128| all.saturating_sub(reserved.try_into().unwrap_or(u64::MAX));
        let free = node.description.as_ref().map_or(Resources::default(), |description| Resources {
            nano_cpus: without(description.nano_cpus, load.nano_cpus),
            memory_bytes: without(description.memory_bytes, load.memory_bytes),
        });
        Self {
            node,
            accepts_tasks: accepts_tasks(view, node),
            free,
            ports: HostPorts::default(),
            generic_resources: GenericResources::of(node),
            live_tasks: load.live_tasks,
            memory_bytes: node.description.as_ref().map_or(0, |description| description.memory_bytes),
            is_avoided: false,
            conditions: node.conditions(),
        }
    }

    /// Returns whether the node could make these reservations if it had no other tasks.
    pub fn is_large_enough(&self, reservations: Resources) -> bool {
        self.node.description.as_ref().is_none_or(|total| {
            reservations.nano_cpus <= total.nano_cpus && reservations.memory_bytes <= total.memory_bytes
        })
    }

    /// A node that reports no memory has no limit.
    pub fn has_memory_for_task(&self) -> bool {
        self.memory_bytes == 0 || self.live_tasks < self.memory_bytes / MIN_TASK_BYTES
    }

    fn release(&mut self, reservations: &Resources) {
        self.free.nano_cpus = self.free.nano_cpus.saturating_add(reservations.nano_cpus);
        self.free.memory_bytes = self.free.memory_bytes.saturating_add(reservations.memory_bytes);
    }

    fn reserve(&mut self, reservations: &Resources) {
        self.free.nano_cpus = self.free.nano_cpus.saturating_sub(reservations.nano_cpus);
        self.free.memory_bytes = self.free.memory_bytes.saturating_sub(reservations.memory_bytes);
    }
}

/// The platforms whose nodes have lately rejected the service's current image. If the spec names no
/// platforms, these rejections are all that the managers know.
fn wrong_platforms<'a>(view: &'a Tables, service: &'a ServiceId, now: SystemTime) -> Vec<&'a Platform> {
    let image = view.service(service).map(|service| &service.spec.task.container.image);
    let rejected = view.tasks().failed(service).filter(|task| {
        task.status.is_wrong_platform()
            && counts_against_node(task, now)
            && Some(&task.spec.container.image) == image
    });

    let mut platforms =
        Vec::from_iter(rejected.filter_map(|task| platform_of(view.node(task.node.as_ref()?)?)));
    platforms.sort_by_key(|&platform| &platform.architecture);
    platforms.dedup();
    platforms
}

fn platform_of(node: &Node) -> Option<&Platform> {
    node.description.as_ref().map(|description| &description.platform)
}

/// `task` has failed or was rejected.
fn counts_against_node(task: &Task, now: SystemTime) -> bool {
    !task.status.is_node_fault()
        && !task.status.is_missing_path()
        && now.duration_since(task.status.since()).unwrap_or_default() <= FAILURES_COUNT_FOR
}
