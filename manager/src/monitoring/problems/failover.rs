//! Reports an automatic failover that would not happen, or has not happened.

use std::time::SystemTime;

use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::failover::status::{self, Obstacle, Status};
use crate::monitoring::condition::{critical, warning};
use crate::standbys::groups::Protected;
use crate::volumes::operations::describe::node_name;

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
