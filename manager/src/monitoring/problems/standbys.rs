//! Finds volumes that lack the standbys that they ask for.

use std::time::SystemTime;

use proto::model::Standby;
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use super::failover;
use crate::monitoring::condition::warning;
use crate::standbys::groups::Protected;
use crate::standbys::status::{self, State};
use crate::standbys::{promotion, records};
use crate::volumes::operations::describe::node_name;

pub(super) fn problems(view: &Tables, group: &Protected, now: SystemTime) -> Vec<Condition> {
    let missing = status::shortage(view, group, now).map(|state| {
        let remedy = format!(
            "Add a node on which its services can run, or change its settings with `swarmctl volume update {}`.",
            group.anchor
        );
        warning(ProblemCode::StandbyMissing, "standby missing", state.reason(), &remedy)
    });
    missing.into_iter().chain(stale(view, group, now)).collect()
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

    if !records::is_ready(view, &group.source) {
        return match promotion::candidate(view, group, None, now) {
            Ok(_) => failover::remedy_for_lost_source(view, name, now),
            Err(_) => "Bring back the node that has its data.".into(),
        };
    }
    if !records::is_ready(view, &standby.node) {
        return format!(
            "Bring {node} back, or make sure that another node can run the services and replace it."
        );
    }

    match state {
        State::Failing(_) if records::has_seen_loss(standby) => format!(
            "If the volume has lost its data: `swarmctl volume promote {name}`. If it was emptied on purpose, run \
             `swarmctl volume update --standby 0 {name}` and ask for a new standby."
        ),
        State::Failing(_) => format!(
            "Fix the cause; the managers keep trying. If {node} lacks room, free some or choose another node: \
             `swarmctl volume update --standby-node NODE {name}`"
        ),
        _ => "Check both nodes, and the volume's rate limit: `swarmctl volume standby ls`".into(),
    }
}
