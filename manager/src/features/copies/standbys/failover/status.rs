//! Judges the automatic failover of a group. The planner acts on the same verdicts that people read.

use std::fmt;
use std::time::{Duration, SystemTime};

use lease::promotion::Presence;
use lease::{Arming, Cause, Timing};
use proto::model::{Lease, NodeId, NodeState, Standby};
use raft_store::Tables;

use super::handover;
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::standbys::{obstacles, promotion};
use crate::features::copies::state::standbys::groups::Protected;

/// The time that a node gets to confirm its fence or an expiry, before that is a problem.
const PATIENCE: Duration = Duration::from_secs(30);

const NO_LAST_REFRESH: &str = "the machine was shut down before the standby had its last writes";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    Arming,
    Armed,
    Disarmed(Obstacle),
    FailingOver,
    /// The source is lost, and no standby takes over for this reason.
    Blocked(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("no standby is ready")]
    NoStandby,
    #[error("{0}")]
    Unfenceable(String),
    #[error("every standby would be too old once the lease has ended")]
    LeaseTooLong,
    #[error("the managers would lose their quorum with {0}, which has the volume")]
    QuorumNeedsSource(String),
    #[error("the managers would lose their quorum with {0}, which has the standby")]
    QuorumNeedsStandby(String),
    #[error("{holder} does not reach the standby on {standby} directly")]
    NoDirectPath { holder: String, standby: String },
    #[error("swarmd was stopped on {0}")]
    DaemonStopped(String),
    #[error("{0} has not confirmed its fence")]
    Unconfirmed(String),
}

/// Returns `None` without automatic failover.
pub fn of(view: &Tables, group: &Protected, now: SystemTime) -> Option<Status> {
    group.policy.failover?;
    if promotion::under_way(view, &group.anchor).is_some() {
        return Some(Status::FailingOver);
    }

    let lease = lease_of(view, group);
    let status = match (lease, grantor(view, group)) {
        (Some(lease), _) => arming(view, lease, now),
        (None, Ok(_)) => Status::Arming,
        (None, Err(obstacle)) => Status::Disarmed(obstacle),
    };
    Some(match (presence(view, &group.source), status, lease) {
        (Presence::Present, status, _) => status,
        (Presence::Lost, Status::Armed, Some(lease)) => progress(view, group, lease, now),
        (Presence::Lost, _, Some(lease)) if handover::has_failed(view, group, lease) => {
            Status::Blocked(NO_LAST_REFRESH.into())
        }
        (Presence::Lost, Status::Disarmed(obstacle), _) => Status::Blocked(obstacle.to_string()),
        (Presence::Lost, ..) => Status::Blocked("the failover was not armed".into()),
    })
}

fn arming(view: &Tables, lease: &Lease, now: SystemTime) -> Status {
    let holder = node_name(view, &lease.holder);
    Status::Disarmed(match lease.managers.arming {
        Arming::Armed => return Status::Armed,
        Arming::Pending if now < lease.meta.created_at + PATIENCE => return Status::Arming,
        Arming::Pending | Arming::Disarmed(Cause::FenceFailed | Cause::ManagersSilent) => {
            Obstacle::Unconfirmed(holder)
        }
        Arming::Disarmed(Cause::DaemonStopped) => Obstacle::DaemonStopped(holder),
        Arming::Disarmed(Cause::StandbySilent) => {
            Obstacle::NoDirectPath { holder, standby: node_name(view, &lease.standby) }
        }
    })
}

fn progress(view: &Tables, group: &Protected, lease: &Lease, now: SystemTime) -> Status {
    let due = lease.meta.updated_at + lease.timing.length_with_margin() + PATIENCE;
    match successor(view, group, lease, now) {
        Err(reason) => Status::Blocked(reason),
        Ok(_) if lease.managers.is_revoked && !lease.has_expired && now > due => Status::Blocked(format!(
            "{} cannot confirm that the old tasks are cut off",
            node_name(view, &lease.standby)
        )),
        Ok(_) => Status::FailingOver,
    }
}

pub(super) fn lease_of<'a>(view: &'a Tables, group: &Protected) -> Option<&'a Lease> {
    let mut leases = view.leases().iter().map(|lease| &**lease);
    leases.find(|lease| lease.holder == group.source && lease.volumes == group.volumes)
}

pub(super) fn presence(view: &Tables, node: &NodeId) -> Presence {
    match view.node(node) {
        Some(node) if node.status.state != NodeState::Down => Presence::Present,
        _ => Presence::Lost,
    }
}

/// Chooses the standby's node that renews the group's lease. The present one stays if it can.
pub(super) fn grantor<'a>(view: &'a Tables, group: &Protected) -> Result<&'a NodeId, Obstacle> {
    if let Some(reason) = obstacles::unfenceable(view, group) {
        return Err(Obstacle::Unfenceable(reason));
    }
    if group.policy.failover.is_some_and(|it| it.max_age <= Timing { length: it.lease }.length_with_margin())
    {
        return Err(Obstacle::LeaseTooLong);
    }
    if !obstacles::can_grant(view, &group.source) {
        return Err(Obstacle::QuorumNeedsSource(node_name(view, &group.source)));
    }

    let whole = group.standbys(view).into_iter().filter(|standby| standby.as_of.is_some());
    let mut nodes = Vec::from_iter(whole.map(|standby| &standby.node));
    nodes.retain(|node| **node != group.source && presence(view, node) == Presence::Present);
    let present = lease_of(view, group).map(|lease| &lease.standby);
    nodes.sort_by_key(|node| Some(*node) != present);

    let first = *nodes.first().ok_or(Obstacle::NoStandby)?;
    let fitting = nodes.into_iter().find(|node| obstacles::can_grant(view, node));
    fitting.ok_or_else(|| Obstacle::QuorumNeedsStandby(node_name(view, first)))
}

/// Chooses the standby that replaces a lost holder, or says why none does.
pub(super) fn successor<'a>(
    view: &'a Tables,
    group: &Protected,
    lease: &Lease,
    now: SystemTime,
) -> Result<&'a Standby, String> {
    let standby = promotion::candidate(view, group, None, now).map_err(|error| error.to_string())?;
    promotion::check_unattended(view, standby, now).map_err(|error| error.to_string())?;
    if handover::is_needed(view, lease) && !handover::has_reached(standby, lease) {
        return Err(NO_LAST_REFRESH.into());
    }

    let age = standby.age(last_write(view, lease, now)).unwrap_or_default();
    let max_age = group.policy.failover.map(|failover| failover.max_age).unwrap_or_default();
    if age > max_age {
        return Err(format!(
            "the old tasks may have written for {1} after the last refresh on {0}, and the limit is {2}",
            node_name(view, &standby.node),
            humantime::format_duration(Duration::from_secs(age.as_secs())),
            humantime::format_duration(max_age)
        ));
    }
    Ok(standby)
}

/// The last moment at which the holder's tasks may write. Its loss does not end that, because the standby's node
/// renews the lease until it learns of the revocation.
fn last_write(view: &Tables, lease: &Lease, now: SystemTime) -> SystemTime {
    let wait = lease.timing.length_with_margin();
    match lease.lost_at {
        Some(tasks_ended_at) if handover::is_needed(view, lease) => tasks_ended_at,
        // The report of the expiry is the lease's last change, and follows the last renewal by the whole wait.
        _ if lease.has_expired => lease.meta.updated_at - wait + lease.timing.length,
        _ if lease.managers.is_revoked => now,
        // Counting the margin too keeps a lease from being revoked for a standby that is too old once it has expired.
        _ => now + wait,
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Arming => f.write_str("arming"),
            Self::Armed => f.write_str("armed"),
            Self::Disarmed(obstacle) => write!(f, "disarmed: {obstacle}"),
            Self::FailingOver => f.write_str("failing over"),
            Self::Blocked(reason) => write!(f, "blocked: {reason}"),
        }
    }
}
