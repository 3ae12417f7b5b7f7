//! Reports an automatic failover that would not happen, or has not happened.

use std::time::SystemTime;

use proto::model::Volume;
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::features::copies::operations::describe::node_name;
use crate::features::copies::remedy::{self, Cause};
use crate::features::copies::standbys::failover::status::{self, Obstacle, Status};
use crate::features::copies::standbys::promotion;
use crate::features::copies::state::standbys::groups::{self, Protected};
use crate::rules::condition::{critical, warning};

pub(super) fn judge(view: &Tables, group: &Protected, now: SystemTime) -> Option<Condition> {
    let volume = &group.anchor;
    let node = node_name(view, &group.source);

    let obstacle = match status::of(view, group, now)? {
        Status::Arming | Status::Armed | Status::FailingOver => return None,
        Status::Disarmed(obstacle) => obstacle,
        Status::Blocked(reason) => {
            let reason = format!("{node} is down, but {reason}");
            let remedy = format!(
                "Bring {node} back. Or make sure that it is off, and run `swarmctl volume promote {volume}`, which \
                 loses the writes since the last refresh."
            );
            return Some(critical(ProblemCode::FailoverBlocked, "no failover", &reason, &remedy));
        }
    };

    let remedy = match &obstacle {
        // The standby has a problem of its own, unless its first copy is still under way.
        Obstacle::NoStandby => return None,
        Obstacle::Unfenceable(_) => "Give the service only overlay networks.".into(),
        Obstacle::LeaseTooLong => {
            format!("Raise `--max-age` or lower `--lease` with `swarmctl volume update {volume}`")
        }
        Obstacle::QuorumNeedsSource(_) | Obstacle::QuorumNeedsStandby(_) => {
            "Run three healthy managers, or keep the volume and its standby on workers.".into()
        }
        Obstacle::NoDirectPath { standby, .. } => {
            format!("Check that swarmd runs on {standby}, and open port 2377/tcp between the two nodes.")
        }
        Obstacle::DaemonStopped(_) => format!("Start swarmd on {node}."),
        Obstacle::Unconfirmed(_) => format!("Read the log of swarmd on {node}, and on the standby's node."),
    };
    Some(warning(ProblemCode::FailoverDisarmed, "failover disarmed", &obstacle.to_string(), &remedy))
}

/// Advises on a volume whose node is away.
pub(super) fn remedy_for_lost_source(view: &Tables, volume: &Volume, now: SystemTime) -> String {
    let group = volume.has_standby().then(|| groups::of(view, &volume.id)).flatten();
    match group.and_then(|group| status::of(view, &group, now)) {
        Some(Status::FailingOver) => "Wait: a failover is under way. See `swarmctl volume standby ls`".into(),
        Some(Status::Armed) => "Bring back its node. The failover begins once that counts as down.".into(),
        _ if promotion::under_way(view, &volume.id).is_some() => {
            "Wait: a promotion is under way. See `swarmctl volume operation ls`".into()
        }
        _ => remedy::for_lost_data(view, volume, Cause::NodeLost, now),
    }
}
