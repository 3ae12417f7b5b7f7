//! Decides on which nodes a global service or job has a task.

use std::collections::BTreeMap;

use proto::model::{Availability, Membership, Node, NodeState, Service};
use raft_store::Tables;

use crate::objects::placement;
use crate::tasks::slot::{Goal, SlotId, SlotTasks, slots};

pub(crate) fn goals(
    view: &Tables,
    service: &Service,
    slots: &BTreeMap<SlotId, SlotTasks<'_>>,
) -> BTreeMap<SlotId, Goal> {
    // Slots without a node of the swarm are given up: the node was removed, or the service was a replicated one.
    let mut goals: BTreeMap<SlotId, Goal> = slots.keys().map(|id| (id.clone(), Goal::Remove)).collect();
    for node in view.nodes().iter() {
        goals.insert(SlotId::Node(node.id.clone()), goal_on(node, service));
    }
    goals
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
pub(crate) fn fits_job(node: &Node, service: &Service) -> bool {
    matches!(node.status.state, NodeState::Ready | NodeState::Disconnected)
        && node.availability() == Availability::Active
        && node.spec.membership == Membership::Accepted
        && placement::is_eligible(&service.spec.task, node)
}

fn goal_on(node: &Node, service: &Service) -> Goal {
    let is_lost = node.status.state == NodeState::Down
        || node.availability() == Availability::Drain
        || node.spec.membership != Membership::Accepted;
    if is_lost {
        return Goal::Stop;
    }
    if node.status.state != NodeState::Ready || node.conditions().blocking().is_some() {
        return Goal::Keep;
    }
    match node.availability() {
        _ if !placement::is_eligible(&service.spec.task, node) => Goal::Stop,
        Availability::Active => Goal::Run,
        Availability::Pause | Availability::Drain => Goal::Keep,
    }
}
