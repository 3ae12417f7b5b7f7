//! Judges the standbys of a group, for lists and problems.

use std::time::{Duration, SystemTime};

use proto::model::Standby;
use proto::units;
use raft_store::Tables;

use super::promotion;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::state::destination;
use crate::features::copies::state::standbys::groups::Protected;
use crate::features::copies::state::standbys::records;
use crate::rules::availability;

/// A refresh may take this long, beyond one missed interval, before its standby counts as stale.
const SLACK: Duration = Duration::from_mins(1);

/// The texts are reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Copying,
    Fresh,
    Stale(String),
    Failing(String),
    Missing(String),
}

impl State {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Copying => "copying",
            Self::Fresh => "fresh",
            Self::Stale(_) => "stale",
            Self::Failing(_) => "failing",
            Self::Missing(_) => "missing",
        }
    }

    pub fn reason(&self) -> &str {
        match self {
            Self::Copying | Self::Fresh => "",
            Self::Stale(reason) | Self::Failing(reason) | Self::Missing(reason) => reason,
        }
    }
}

pub fn of(view: &Tables, group: &Protected, standby: &Standby, now: SystemTime) -> State {
    if let Some(node) = [&standby.node, &group.source].into_iter().find(|it| !records::is_ready(view, it)) {
        return State::Stale(format!("node {} is not ready", node_name(view, node)));
    }
    if let Some(node) = view.node(&standby.node).filter(|node| records::is_away(view, node)) {
        return State::Stale(format!("node {} {}", node.name(), availability::condition(node)));
    }
    if let Some(failure) = &standby.failure {
        return State::Failing(failure.clone());
    }
    if group.missing_in(standby).is_some() || standby.is_superseded {
        return State::Copying;
    }
    if let Err(obstacle) = promotion::check(view, group, standby, now) {
        return State::Failing(obstacle.to_string());
    }

    let usual = 2 * group.policy.interval + SLACK;
    let limit = group.policy.failover.map_or(usual, |failover| failover.max_age.min(usual));
    if standby.age(now).is_some_and(|age| age > limit) {
        return State::Stale(format!("it is older than {}", units::duration(limit)));
    }
    State::Fresh
}

/// Says why the group has too few standbys, unless it is about to get them.
pub fn shortage(view: &Tables, group: &Protected, now: SystemTime) -> Option<State> {
    let standbys = group.standbys(view);
    let lacking = (group.policy.count as usize).checked_sub(standbys.len()).filter(|count| *count > 0)?;
    if !records::is_ready(view, &group.source) {
        return Some(State::Missing(format!("node {} is not ready", node_name(view, &group.source))));
    }

    let fitting = destination::candidates(view, &group.group, now);
    let free =
        view.nodes().iter().filter(|node| group.allows(node) && standbys.iter().all(|it| it.node != node.id));
    let (fit, unfit): (Vec<_>, Vec<_>) = free.partition(|node| fitting.iter().any(|it| it.id == node.id));
    if fit.len() >= lacking {
        return None;
    }

    let obstacle = unfit.first().and_then(|node| destination::check(view, &group.group, node, now).err());
    Some(State::Missing(match obstacle {
        Some(obstacle) => obstacle.to_string(),
        None if group.policy.nodes.is_empty() => "the swarm has no other node".into(),
        None => format!("its setting standby-node allows only {}", group.policy.nodes.join(", ")),
    }))
}

/// Prints whole seconds.
pub fn rounded(age: Duration) -> String {
    units::duration(Duration::from_secs(age.as_secs().max(1)))
}
