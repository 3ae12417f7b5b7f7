//! Finds volumes that lack the standbys or the history that they ask for.

use std::time::SystemTime;

use proto::model::Standby;
use proto::stats::{Condition, ProblemCode};
use proto::units::{self, rounded_bytes};
use raft_store::Tables;

use super::failover;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::remedy::{Cause, for_lost_data};
use crate::features::copies::standbys::status::{self, State};
use crate::features::copies::state::standbys::groups::Protected;
use crate::features::copies::state::standbys::{records, retention};
use crate::rules::condition::warning;

pub(super) fn problems(view: &Tables, group: &Protected, now: SystemTime) -> Vec<Condition> {
    let missing = status::shortage(view, group, now).map(|state| {
        let remedy = format!(
            "Add a node on which its services can run, or change its settings with `swarmctl volume update {}`.",
            group.anchor
        );
        warning(ProblemCode::StandbyMissing, "standby missing", state.reason(), &remedy)
    });
    let short = group.standbys(view).into_iter().find_map(|standby| short_history(view, group, standby));
    missing.into_iter().chain(stale(view, group, now)).chain(short).collect()
}

fn short_history(view: &Tables, group: &Protected, standby: &Standby) -> Option<Condition> {
    let policy = group.policy.history;
    if policy.keep.is_zero() || view.node(&standby.node).is_none() {
        return None;
    }

    let name = &group.anchor;
    let node = node_name(view, &standby.node);
    let problem = |reason: &str, remedy: &str| {
        Some(warning(ProblemCode::HistoryShort, "history short", reason, remedy))
    };
    if let Err(error) = retention::check_supported(view, &standby.node) {
        return problem(
            &format!("its standby cannot undo a mistake: {error}"),
            "Upgrade: `swarmctl swarm upgrade`",
        );
    }

    // A changed setting gets its chance with the next refresh.
    match &standby.history.as_ref().filter(|history| history.policy == policy)?.state {
        Err(failure) => problem(
            &format!("the history of its standby cannot be thinned: {failure}"),
            "Fix the cause; the managers keep trying.",
        ),
        Ok(state) if state.is_cut_short => problem(
            &format!(
                "the history on {node} has reached its limit of {}, and lacks a part of the last {}",
                rounded_bytes(state.limit_bytes as f32),
                units::duration(policy.keep)
            ),
            &format!(
                "Give it more room: `swarmctl volume update --history-limit SIZE {name}`. Or give up the older points \
                 with a shorter --keep-history."
            ),
        ),
        Ok(state) if state.missing_bytes > 0 => problem(
            &format!(
                "{node} lacks {} to return to a point of its history",
                rounded_bytes(state.missing_bytes as f32)
            ),
            &format!(
                "Free space there, or choose another node: `swarmctl volume update --standby-node NODE {name}`"
            ),
        ),
        Ok(_) => None,
    }
}

fn stale(view: &Tables, group: &Protected, now: SystemTime) -> Option<Condition> {
    let mut judged = group.standbys(view).into_iter().map(|it| (it, status::of(view, group, it, now)));
    let (standby, state) = judged.find(|(_, state)| matches!(state, State::Stale(_) | State::Failing(_)))?;
    let remedy = remedy(view, group, standby, &state, now);

    let age =
        standby.age(now).map_or_else(|| "incomplete".into(), |age| format!("{} old", status::rounded(age)));
    let reason = format!("its standby on {} is {age}: {}", node_name(view, &standby.node), state.reason());
    Some(warning(ProblemCode::StandbyStale, &format!("standby {}", state.name()), &reason, &remedy))
}

fn remedy(view: &Tables, group: &Protected, standby: &Standby, state: &State, now: SystemTime) -> String {
    let name = &group.anchor;
    let node = node_name(view, &standby.node);

    if let Some(anchor) = view.volumes().get(name).filter(|_| !records::is_ready(view, &group.source)) {
        return failover::remedy_for_lost_source(view, anchor, now);
    }
    if view.node(&standby.node).is_none_or(|node| records::is_away(view, node)) {
        return format!(
            "Bring {node} back, or make sure that another node can run the services and replace it."
        );
    }

    match state {
        State::Failing(_)
            if let Some(missing) = standby.missing_volume.as_ref().and_then(|it| view.volumes().get(it)) =>
        {
            for_lost_data(view, missing, Cause::Disappeared, now)
        }
        State::Failing(_) => format!(
            "Fix the cause; the managers keep trying. If {node} lacks room, free some or choose another node: \
             `swarmctl volume update --standby-node NODE {name}`"
        ),
        _ => "Check both nodes, and the volume's rate limit: `swarmctl volume standby ls`".into(),
    }
}
