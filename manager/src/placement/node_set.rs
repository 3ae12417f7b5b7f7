//! The nodes with their free resources and tasks, while a plan hands out their room.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, SystemTime};

use proto::model::{GenericResource, Node, NodeId, Resources, ServiceId, Task, TaskState};
use raft_store::Tables;

use super::generic_resources::GenericResources;
use super::host_ports::HostPorts;
use super::node_faults::NodeFaults;

/// The time after which a failed task no longer counts against its node.
const FAILURES_COUNT_FOR: Duration = Duration::from_secs(5 * 60);

/// The memory that a task takes even if it reserves none: its shim, its logger and its namespaces.
const MIN_TASK_BYTES: u64 = 8 << 20;

/// Nodes are named by their index.
pub struct NodeSet<'a> {
    view: &'a Tables,
    nodes: Vec<NodeInfo<'a>>,
    by_id: HashMap<&'a NodeId, usize>,
    /// The tasks of each service that has waiting tasks, by node.
    services: HashMap<&'a ServiceId, Vec<TaskCount>>,
}

pub struct NodeInfo<'a> {
    pub node: &'a Node,
    /// The resources that no task has reserved.
    pub free: Resources,
    pub ports: HostPorts<'a>,
    pub generic_resources: GenericResources<'a>,
    /// The number of live tasks of all services.
    pub live_tasks: u64,
    /// The node could not start tasks lately, and gets only those that fit on no other.
    pub is_avoided: bool,
}

/// The tasks of one service on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCount {
    pub live: u64,
    /// The live tasks that do not run yet.
    pub starting: u64,
    pub recent_failures: u64,
}

impl<'a> NodeSet<'a> {
    /// Tasks are counted by service for `services` only.
    pub fn new(view: &'a Tables, services: &HashSet<&'a ServiceId>, now: SystemTime) -> Self {
        let nodes: Vec<NodeInfo<'a>> = view.nodes().map(|node| NodeInfo::new(node)).collect();
        let by_id = nodes.iter().enumerate().map(|(index, info)| (&info.node.id, index)).collect();
        let services = services.iter().map(|id| (*id, vec![TaskCount::default(); nodes.len()])).collect();
        let mut set = Self { view, nodes, by_id, services };
        let mut faults: Vec<NodeFaults> = set.nodes.iter().map(|_| NodeFaults::default()).collect();
        for task in view.tasks() {
            let Some(index) = task.node.as_ref().and_then(|node| set.index_of(node)) else { continue };
            set.count(index, task, now);
            faults[index].count(task);
        }
        for (info, faults) in set.nodes.iter_mut().zip(faults) {
            info.is_avoided = faults.is_avoided(now);
        }
        set
    }

    fn count(&mut self, index: usize, task: &'a Task, now: SystemTime) {
        if occupies_node(task) {
            self.nodes[index].ports.reserve(task);
            self.nodes[index].generic_resources.reserve(task);
            self.nodes[index].reserve(&task.spec.reservations);
        }
        let of_service = self.services.get_mut(&task.service).map(|counts| &mut counts[index]);
        if occupies_node(task) && task.desired <= TaskState::Running {
            self.nodes[index].live_tasks += 1;
            if let Some(count) = of_service {
                count.live += 1;
                count.starting += u64::from(task.status.state < TaskState::Running);
            }
        } else if has_failed_recently(task, now)
            && let Some(count) = of_service
        {
            count.recent_failures += 1;
        }
    }

    /// Counts `task`, which the plan has placed on the node.
    pub fn place(&mut self, index: usize, task: &'a Task) {
        self.nodes[index].ports.reserve(task);
        self.nodes[index].reserve(&task.spec.reservations);
        self.nodes[index].live_tasks += 1;
        if let Some(counts) = self.services.get_mut(&task.service) {
            counts[index].live += 1;
            counts[index].starting += 1;
        }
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
        self.services.get(service).map_or(TaskCount::default(), |counts| counts[index])
    }
}

impl<'a> NodeInfo<'a> {
    fn new(node: &'a Node) -> Self {
        let free = node.description.as_ref().map_or(Resources::default(), |description| Resources {
            nano_cpus: description.nano_cpus,
            memory_bytes: description.memory_bytes,
        });
        let (ports, generic_resources) = (HostPorts::default(), GenericResources::of(node));
        Self { node, free, ports, generic_resources, live_tasks: 0, is_avoided: false }
    }

    /// A node that reports no memory has no limit.
    pub fn has_memory_for_task(&self) -> bool {
        let memory = self.node.description.as_ref().map_or(0, |description| description.memory_bytes);
        memory == 0 || self.live_tasks < memory / MIN_TASK_BYTES
    }

    fn reserve(&mut self, reservations: &Resources) {
        self.free.nano_cpus = self.free.nano_cpus.saturating_sub(reservations.nano_cpus);
        self.free.memory_bytes = self.free.memory_bytes.saturating_sub(reservations.memory_bytes);
    }
}

/// A task occupies its node until it has ended there, whatever its desired state is.
fn occupies_node(task: &Task) -> bool {
    (TaskState::Assigned..=TaskState::Running).contains(&task.status.state)
}

fn has_failed_recently(task: &Task, now: SystemTime) -> bool {
    let has_failed = matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    has_failed
        && !task.status.is_node_fault()
        && !task.status.is_missing_path()
        && now.duration_since(task.status.since()).unwrap_or_default() <= FAILURES_COUNT_FOR
}
