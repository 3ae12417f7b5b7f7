//! Finds volumes that lack the standbys that they ask for.

use std::time::SystemTime;

use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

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
    let name = &group.anchor;

    let remedy =
        if !records::is_ready(view, &group.source) && promotion::candidate(view, group, None, now).is_ok() {
            format!("Bring back its node, or start on the standby: `swarmctl volume promote {name}`")
        } else if let State::Failing(_) = state {
            format!(
                "Fix the cause. If the volume has lost its data: `swarmctl volume promote {name}`. If it was \
             emptied on purpose, run `swarmctl volume update --standby 0 {name}` and ask for a new standby."
            )
        } else {
            "Check both nodes, and the volume's rate limit: `swarmctl volume standby ls`".into()
        };

    let age =
        standby.age(now).map_or_else(|| "incomplete".into(), |age| format!("{} old", status::rounded(age)));
    let reason = format!("its standby on {} is {age}: {}", node_name(view, &standby.node), state.reason());
    Some(warning(ProblemCode::StandbyStale, &format!("standby {}", state.name()), &reason, &remedy))
}
