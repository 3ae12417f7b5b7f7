//! Decides on which nodes a global service or job has a task.
//!
//! A task stops when its node no longer matches the service. But an update that matches no node at all is
//! probably a mistake, so the old tasks stay and the update fails.

use std::collections::BTreeMap;

use proto::model::{
    Availability, FailureAction, Membership, Mode, Node, NodeState, Service, TaskState, UpdateState,
};
use raft_store::Tables;

use crate::rules::placement;
use crate::rules::tasks::slot::{Goal, SlotId, SlotTasks, is_viable, slots};

pub(crate) fn goals(
    view: &Tables,
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'_>>,
) -> BTreeMap<SlotId, Goal> {
    // Slots without a node of the swarm are given up: the node was removed, or the service was a replicated one.
    let mut goals: BTreeMap<SlotId, Goal> = slots.keys().map(|id| (id.clone(), Goal::Remove)).collect();
    let if_ineligible = if keeps_old_tasks(view, service) { Goal::Keep } else { Goal::Stop };
    for node in view.nodes().iter() {
        let id = SlotId::Node(node.id.clone());
        let is_spared = slots.get(&id).is_some_and(|slot| runs_earlier_push(view, slot, service, node));
        let if_ineligible = if is_spared { Goal::Keep } else { if_ineligible };
        goals.insert(id, goal_on(view, node, service, if_ineligible));
    }
    goals
}

/// A push may move the name of a service's image to another platform. That must not stop a running task.
fn runs_earlier_push(view: &Tables, slot: &SlotTasks<'_>, service: &Service, node: &Node) -> bool {
    let spec = &service.spec.task;
    !placement::can_run_image(view, spec, node)
        && placement::may_stay(spec, node)
        && slot.live().any(|task| task.spec.container.image == spec.container.image)
}

/// Returns whether the service is global, and its constraints and platforms exclude every node.
pub(crate) fn matches_no_node(view: &Tables, service: &Service) -> bool {
    service.spec.mode == Mode::Global
        && !view.nodes().iter().any(|node| placement::is_eligible(view, &service.spec.task, node))
}

/// Explains [`matches_no_node`].
pub(crate) fn mismatch(view: &Tables, service: &Service) -> String {
    let spec = &service.spec.task;
    let constraints = spec.placement.constraints.join(", ");
    if constraints.is_empty() {
        "no node has a platform of its image".into()
    } else if view.nodes().iter().all(|node| placement::can_run_image(view, spec, node)) {
        format!("no node meets its constraints ({constraints})")
    } else {
        format!("no node has a platform of its image and meets its constraints ({constraints})")
    }
}

/// A global service cannot be scaled to 0, so users *park* it with a constraint that no node meets. The failure
/// action tells that from a mistake.
pub(crate) fn may_be_parked(service: &Service) -> bool {
    service.spec.update.failure_action == FailureAction::Continue
}

/// Returns whether an update matches no node, and so has to leave the old tasks in place. A rollback may
/// return to such a spec.
pub(crate) fn keeps_old_tasks(view: &Tables, service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    let may_be_updating = matches!(state, None | Some(UpdateState::Updating | UpdateState::Paused));
    if !may_be_updating || may_be_parked(service) || !matches_no_node(view, service) {
        return false;
    }

    // If a task's own spec no longer matches either, its node has changed, and the task has to stop.
    view.tasks().by_service(&service.id).any(|task| {
        let node = task.node.as_ref().and_then(|id| view.node(id));
        task.desired <= TaskState::Running
            && is_viable(view, task)
            && node.is_some_and(|node| placement::is_eligible(view, &task.spec, node))
    })
}

/// Returns the number of nodes on which the service has a task, or would have one if it did not wait for its restart.
pub(crate) fn desired_tasks(view: &Tables, service: &Service) -> usize {
    let slots = slots(view, service);
    let desired = goals(view, service, &slots).into_iter().filter(|(id, goal)| match goal {
        Goal::Run => true,
        Goal::Keep => slots.get(id).is_some_and(|slot| slot.live().next().is_some()),
        Goal::Stop | Goal::Remove => false,
    });
    desired.count()
}

/// Returns whether a global job needs a task on the node. The job waits for a daemon that is silent, since that is back
/// or down within a minute.
pub(crate) fn fits_job(view: &Tables, node: &Node, service: &Service) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Disconnected)
        && node.availability() == Availability::Active
        && node.spec.membership == Membership::Accepted
        && placement::is_eligible(view, &service.spec.task, node)
}

fn goal_on(view: &Tables, node: &Node, service: &Service, if_ineligible: Goal) -> Goal {
    let must_stop = node.status.state == NodeState::Down
        || node.availability() == Availability::Drain
        || node.spec.membership != Membership::Accepted;
    if must_stop {
        return Goal::Stop;
    }
    if node.status.state != NodeState::Ready || node.conditions().blocking().is_some() {
        return Goal::Keep;
    }
    match node.availability() {
        _ if !placement::is_eligible(view, &service.spec.task, node) => if_ineligible,
        Availability::Active => Goal::Run,
        Availability::Pause | Availability::Drain => Goal::Keep,
    }
}
