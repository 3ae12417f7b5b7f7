//! Judges the swarm as a whole: its quorum, its CA, and its notifications.

use proto::model::{Cluster, NotifyTarget};
use proto::stats::{Condition, ProblemCode};

use super::certificates;
use super::snapshot::Snapshot;
use crate::condition::{critical, warning};

pub(super) fn problems(snapshot: &Snapshot, cluster: &Cluster) -> Vec<Condition> {
    let mut problems = Vec::from_iter(certificates::of_root(cluster, snapshot.wall_time));
    if !snapshot.has_leader {
        problems.push(critical(
            ProblemCode::NoLeader,
            "no leader",
            "this manager has no quorum, so failed tasks are not replaced and this list may be outdated",
            "Bring more than half of the managers back. `swarmctl node ls` lists them.",
        ));
    }
    problems
}

/// Every viewer can read the list, and the error may name the receiver. So only `notify ls` shows it.
pub(super) fn failed_delivery(target: &NotifyTarget) -> Option<Condition> {
    if target.delivery.error.is_empty() {
        return None;
    }
    Some(warning(
        ProblemCode::NotificationsFailing,
        "failing",
        "the leader cannot deliver to this target, and keeps trying",
        "See the error: `swarmctl notify ls`",
    ))
}
