//! The slots of a service and the tasks in them.
//!
//! A slot is filled by one task at a time, and by another one after that. A replicated service has numbered slots, a
//! global service has one for each node.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use proto::model::{Availability, Mode, Node, NodeId, NodeState, Service, Slot, Task, TaskSpec, TaskState};
use raft_store::Tables;

use crate::rules::placement;
use crate::rules::volumes::holds;

/// The most tasks of a small service that are created ahead of the scheduler.
const MAX_WAITING_TASKS: usize = 1000;
/// A large service may have one waiting task for this many placed ones. So it grows by a share of its size with each plan,
/// and needs few plans.
const PLACED_PER_WAITING_TASK: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotId {
    /// A slot of a replicated service.
    Number(Slot),
    /// The slot that a global service has on this node.
    Node(NodeId),
}

/// The slot as it stands in the names of its tasks.
impl fmt::Display for SlotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(slot) => write!(f, "{}", slot.0),
            Self::Node(node) => write!(f, "{node}"),
        }
    }
}

/// The state to which the orchestrator brings a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// A task runs there; it is restarted and updated.
    Run,
    /// The slot keeps the task that it has and gets no other.
    Keep,
    /// The slot has no task for now.
    Stop,
    /// The slot is given up and its tasks are removed.
    Remove,
}

/// The tasks of one slot, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct SlotTasks<'a> {
    pub(crate) tasks: Vec<&'a Task>,
}

pub(crate) fn slots<'a>(view: &'a Tables, service: &Service) -> BTreeMap<SlotId, SlotTasks<'a>> {
    group(service, view.tasks().by_service(&service.id).map(|task| &**task))
}

/// The number of slots that the service may add now. A service gets further slots only as its tasks find nodes, so that
/// an order beyond the swarm's room does not fill the store.
pub(crate) fn room_for_slots(view: &Tables, service: &Service) -> usize {
    let placed = view.tasks().load().of_service(&service.id).live as usize;
    let limit = MAX_WAITING_TASKS.max(placed / PLACED_PER_WAITING_TASK);
    limit.saturating_sub(view.tasks().waiting().count(&service.id))
}

/// Sorts tasks of the service into their slots.
pub(crate) fn group<'a>(
    service: &Service,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> BTreeMap<SlotId, SlotTasks<'a>> {
    let mut slots: BTreeMap<SlotId, SlotTasks<'a>> = BTreeMap::new();
    for task in tasks {
        let id = match &task.node {
            Some(node) if service.spec.mode.is_global() => SlotId::Node(node.clone()),
            _ => SlotId::Number(task.slot),
        };
        slots.entry(id).or_default().tasks.push(task);
    }
    for slot in slots.values_mut() {
        slot.tasks.sort_by(|a, b| age(a).cmp(&age(b)));
    }
    slots
}

/// Orders tasks by age. The clock of a new leader may be behind, so creation times count last: a live task is younger
/// than one that is over, and a later spec version is younger than an earlier one.
fn age(task: &Task) -> impl Ord {
    let is_live = task.desired <= TaskState::Running && !task.status.state.is_terminal();
    (is_live, task.spec_version, task.meta.created_at, &task.id)
}

impl<'a> SlotTasks<'a> {
    pub(crate) fn read(view: &'a Tables, service: &Service, slot: Slot) -> Self {
        let mut tasks = Vec::from_iter(view.tasks().by_slot(&service.id, slot).map(|task| &**task));
        tasks.sort_by(|a, b| age(a).cmp(&age(b)));
        Self { tasks }
    }

    pub(crate) fn without(&self, task: &Task) -> Self {
        Self { tasks: self.tasks.iter().copied().filter(|other| other.id != task.id).collect() }
    }

    /// Returns whether the service still has the slot. In a slot that was given up, the desired state of all tasks is
    /// Remove.
    pub(crate) fn exists(&self) -> bool {
        self.not_removed().next().is_some()
    }

    /// The tasks whose desired state is not Remove: the live ones and the history.
    pub(crate) fn not_removed(&self) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| task.desired < TaskState::Remove)
    }

    /// The tasks by which restarts and updates are judged. A task that its node could not start says nothing about the
    /// service and is left out, so that another node is tried at once. If the next one fares no better, it counts.
    /// A missing path never counts: the scheduler holds the next task back when no node is left.
    pub(crate) fn attempts(&self) -> Vec<&'a Task> {
        let mut follows_fault = false;
        let counts = |task: &&Task| {
            let is_fault = task.status.is_node_fault();
            std::mem::replace(&mut follows_fault, is_fault) || !is_fault
        };
        self.not_removed().filter(|task| !task.status.is_missing_path()).filter(counts).collect()
    }

    /// The tasks that are desired to run, or to get ready for it.
    pub(crate) fn live(&self) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|task| task.desired <= TaskState::Running)
    }

    /// Returns whether a task that may still run is on a node that is down.
    pub(crate) fn is_on_down_node(&self, view: &Tables) -> bool {
        let may_run = |task: &&&Task| task.is_placed() && !task.status.state.is_terminal();
        let mut nodes = self.tasks.iter().filter(may_run).filter_map(|task| view.node(task.node.as_ref()?));
        nodes.any(|node| node.status.state == NodeState::Down)
    }

    /// The live tasks that can continue to run.
    pub(crate) fn viable(&self, view: &Tables) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.live().filter(|task| is_viable(view, task))
    }
}

/// Returns whether the task can continue to run: it has not ended, and its node is neither removed, down nor drained,
/// and still meets the task's constraints.
pub(crate) fn is_viable(view: &Tables, task: &Task) -> bool {
    if task.status.state.is_terminal() || is_refused_move(task) || has_lost_namespace(view, task) {
        return false;
    }
    match task.node.as_ref().map(|id| view.node(id)) {
        None => true,
        Some(Some(node)) => !is_lost(node, task) && may_keep(view, node, task),
        Some(None) => false,
    }
}

/// Returns whether the task has joined a namespace of another task, which has ended or is told to.
pub(crate) fn has_lost_namespace(view: &Tables, task: &Task) -> bool {
    let is_live =
        |owner: &Arc<Task>| owner.desired <= TaskState::Running && !owner.status.state.is_terminal();
    task.namespace_owner.as_ref().is_some_and(|owner| !view.task(owner).is_some_and(is_live))
}

/// Returns whether a rebalance has created the task for a node, and it gets no address or no room there.
pub(crate) fn is_refused_move(task: &Task) -> bool {
    let waits = task.status.state <= TaskState::Pending && !task.status.err.is_empty();
    waits && task.slot != Slot(0) && task.node.is_some()
}

/// Returns whether the task was refused a node or an address. Waiting for the owner of its namespaces
/// does not count.
pub(crate) fn finds_no_node(task: &Task) -> bool {
    task.status.state <= TaskState::Pending
        && !task.status.err.is_empty()
        && task.spec.namespace_owner().is_none()
}

/// The reason why the task has ended, or waits.
pub(crate) fn cause(task: &Task) -> &str {
    if task.status.err.is_empty() { &task.status.message } else { &task.status.err }
}

/// A node whose daemon or disk is silent keeps the tasks that it has started, but will not start the others
/// soon.
pub(crate) fn is_lost(node: &Node, task: &Task) -> bool {
    match node.status.state {
        NodeState::Down => true,
        NodeState::Disconnected => !task.status.state.is_started(),
        NodeState::Ready | NodeState::Unknown => {
            needs_disk_to_start(task) && node.conditions().blocking().is_some()
        }
    }
}

/// The task of a job may have begun its work as soon as it is starting, and must not run twice.
fn needs_disk_to_start(task: &Task) -> bool {
    match task.status.state {
        TaskState::Starting => !task.has_process() && task.job_iteration == 0,
        state => state < TaskState::Starting,
    }
}

/// A paused node keeps its tasks, whatever their constraints say. A drained one keeps those whose volumes
/// are about to move.
pub(super) fn may_keep(view: &Tables, node: &Node, task: &Task) -> bool {
    match view.nodes().availability(node) {
        Availability::Active => placement::may_stay(&task.spec, node),
        Availability::Pause => true,
        Availability::Drain => holds::draining_node(view, task).is_some_and(|own| own.id == node.id),
    }
}

/// Returns whether the task was assigned to a node and may still run there. Tasks on a node that is down or removed
/// count as ended, since the node does not report them.
pub(crate) fn may_still_run(view: &Tables, task: &Task) -> bool {
    let is_assigned = (TaskState::Assigned..=TaskState::Running).contains(&task.status.state);
    let node = task.node.as_ref().and_then(|id| view.node(id));
    is_assigned && node.is_some_and(|node| !is_lost(node, task))
}

/// Compares two task specs, each with the version of the service's spec that it is from. The same version means the
/// same task spec, but not the other way round: scaling a service makes a new version, too.
pub(crate) fn is_same_spec(a: (u64, &Arc<TaskSpec>), b: (u64, &Arc<TaskSpec>)) -> bool {
    a.0 == b.0 || Arc::ptr_eq(a.1, b.1) || a.1 == b.1
}

/// Returns whether the task runs as the service's current spec says.
pub(crate) fn is_up_to_date(service: &Service, task: &Task) -> bool {
    task.is_current_for(service)
}

/// Returns whether the task's process runs. A busy node reports a task's end well after its process has
/// exited, and the update must not continue in between.
pub(crate) fn is_alive(task: &Task) -> bool {
    task.status.state == TaskState::Running && !task.status.has_died()
}

/// Returns the node that the task has to leave, if the task can keep running there until its turn.
pub(crate) fn node_to_leave<'a>(view: &'a Tables, service: &Service, task: &Task) -> Option<&'a Node> {
    let runs = task.desired == TaskState::Running && task.status.state == TaskState::Running;
    let is_replicated = matches!(service.spec.mode, Mode::Replicated { .. });
    let node = view.node(task.node.as_ref().filter(|_| runs && is_replicated)?)?;
    let can_wait = || node.status.state != NodeState::Down && !node.is_shutting_down();
    (!is_viable(view, task) && can_wait()).then_some(node)
}
