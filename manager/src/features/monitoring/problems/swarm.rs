//! Judges the swarm as a whole: its quorum, its CA, its time, its tunnels, its upgrade, and its notifications.

use proto::model::{Cluster, NotifyTarget};
use proto::stats::{Condition, ProblemCode};
use proto::upgrade::State;

use super::snapshot::Snapshot;
use super::{certificates, time_gap};
use crate::features::network::underlay::{cleartext, conflicts};
use crate::rules::condition::{critical, sentence, warning};

pub(super) fn problems(snapshot: &Snapshot, cluster: &Cluster) -> Vec<Condition> {
    let mut problems = Vec::from_iter(certificates::of_root(cluster, snapshot.wall_time));
    problems.extend(time_gap::problem(snapshot));
    problems.extend(shared_tunnel_address(snapshot));
    problems.extend(public_cleartext(snapshot));
    problems.extend(stopped_upgrade(snapshot));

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

fn shared_tunnel_address(snapshot: &Snapshot) -> Option<Condition> {
    let reason = conflicts::first(&snapshot.tables)?;
    Some(warning(ProblemCode::TunnelAddressShared, "address conflict", &reason, &sentence(conflicts::REMEDY)))
}

fn public_cleartext(snapshot: &Snapshot) -> Option<Condition> {
    let reason = cleartext::exposure(&snapshot.tables)?;
    Some(warning(ProblemCode::PublicCleartext, "not encrypted", &reason, &sentence(cleartext::REMEDY)))
}

fn stopped_upgrade(snapshot: &Snapshot) -> Option<Condition> {
    let upgrade = snapshot.tables.upgrade().filter(|upgrade| upgrade.state == State::Stopped)?;
    Some(warning(
        ProblemCode::UpgradeStopped,
        "upgrade stopped",
        &format!("not all nodes were upgraded to {}", upgrade.version),
        "Repeat or cancel the upgrade. See the cause: `swarmctl swarm upgrade --status`",
    ))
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
