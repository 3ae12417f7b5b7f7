//! Decides which node switches next, and whether the swarm can spare it now.
//!
//! Pure. It reads the present roles, so it follows promotions and elections during an upgrade.

use proto::model::{NodeId, NodeState, Reachability, Upgrade};
use proto::upgrade::{Step, StepState};
use raft_store::{Member, Tables};

/// Workers go first, since a broken release costs least there. The leader goes last, to need one election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Worker,
    Follower,
    Leader,
}

#[derive(Debug, PartialEq)]
pub(super) enum Next<'a> {
    Switch(&'a Step),
    Wait { reason: String },
    Finish,
}

pub(super) fn next<'a>(upgrade: &'a Upgrade, view: &Tables, members: &[Member]) -> Next<'a> {
    let remaining = upgrade.steps_in(StepState::Staged).filter(|step| view.node(&step.node()).is_some());
    let Some(step) = remaining.min_by_key(|step| rank(&step.node(), members)) else { return Next::Finish };

    // An upgraded node that fails later speaks against the release too.
    let needed = upgrade.steps_in(StepState::Upgraded).chain([step]);
    let mut needed = needed.filter_map(|step| view.node(&step.node()));
    if let Some(node) = needed.find(|node| node.status.state != NodeState::Ready) {
        return Next::Wait { reason: format!("node {} is not ready", node.name()) };
    }

    match missing_manager(view, members) {
        Some(reason) if rank(&step.node(), members) != Rank::Worker => Next::Wait { reason },
        _ => Next::Switch(step),
    }
}

/// Explains why an active upgrade makes no progress, if a node or the quorum is the cause.
pub(super) fn obstacle(upgrade: &Upgrade, view: &Tables, members: &[Member]) -> Option<String> {
    // Only the leader knows every member's reachability.
    if !members.iter().any(|it| it.leader)
        || members.iter().any(|it| it.reachability == Reachability::Unknown)
    {
        return Some("this manager reaches no leader".into());
    }

    let is_silent = |step: &&Step| {
        let id = step.node();
        view.node(&id).is_some_and(|node| node.status.state != NodeState::Ready)
            || members.iter().any(|it| it.node_id == id && it.reachability == Reachability::Unreachable)
    };
    let busy = Vec::from_iter(upgrade.steps_in(StepState::Planned).chain(upgrade.switching()));
    if !busy.is_empty() {
        return busy.into_iter().find(is_silent).map(|step| format!("node {} is unreachable", step.hostname));
    }

    match next(upgrade, view, members) {
        Next::Wait { reason } => Some(reason),
        Next::Switch(_) | Next::Finish => None,
    }
}

pub(super) fn rank(node: &NodeId, members: &[Member]) -> Rank {
    match members.iter().find(|member| member.node_id == *node) {
        None => Rank::Worker,
        Some(member) if member.leader => Rank::Leader,
        Some(_) => Rank::Follower,
    }
}

/// Names a manager whose vote the swarm cannot count on.
pub(super) fn missing_manager(view: &Tables, members: &[Member]) -> Option<String> {
    let member = members.iter().find(|it| !it.voter || it.reachability != Reachability::Reachable)?;
    let name = view.node(&member.node_id).map_or(member.node_id.as_str(), |node| node.name());

    Some(format!("manager {name} is unreachable or still joining, and restarting another risks the quorum"))
}
