//! Follows the last refresh of a holder whose machine shuts down.
//!
//! Such a holder counts as lost from the end of its tasks, so a standby that is newer has all of its writes.

use std::time::{Duration, SystemTime};

use proto::model::{Lease, Standby, TaskState};
use raft_store::Tables;

use crate::features::copies::state::standbys::groups::Protected;
use crate::features::copies::state::standbys::records;

/// The machine does not wait for long, so even a lasting failure is retried soon.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// This stays true while the machine is off.
pub fn is_needed(view: &Tables, lease: &Lease) -> bool {
    view.node(&lease.holder).is_some_and(|node| node.is_shutting_down())
}

pub fn can_begin(view: &Tables, lease: &Lease) -> bool {
    let may_run = |state: TaskState| state >= TaskState::Assigned && !state.is_terminal();
    let mut tasks = view.tasks().by_node(&lease.holder);
    is_needed(view, lease) && !tasks.any(|task| may_run(task.status.state) && task.uses_any(&lease.volumes))
}

pub fn has_reached(standby: &Standby, lease: &Lease) -> bool {
    standby.as_of.zip(lease.lost_at).is_some_and(|(as_of, lost_at)| as_of > lost_at)
}

/// Returns whether one standby has all writes, and no other is worth waiting for.
pub fn is_complete(view: &Tables, group: &Protected, lease: &Lease) -> bool {
    let (reached, behind): (Vec<_>, Vec<_>) =
        group.standbys(view).into_iter().partition(|standby| has_reached(standby, lease));
    let is_healthy =
        |it: &Standby| it.as_of.is_some() && it.failure.is_none() && records::is_ready(view, &it.node);
    !reached.is_empty() && !behind.into_iter().any(is_healthy)
}

/// The holder must be down.
pub fn has_failed(view: &Tables, group: &Protected, lease: &Lease) -> bool {
    is_needed(view, lease) && !group.standbys(view).iter().any(|standby| has_reached(standby, lease))
}

/// Returns the time for the standby's last refresh, unless it is done or already due by then.
pub fn earlier_refresh(standby: &Standby, lease: &Lease) -> Option<SystemTime> {
    let soon = standby.meta.updated_at + RETRY_DELAY;
    (!has_reached(standby, lease) && standby.due_at.is_none_or(|due_at| due_at > soon)).then_some(soon)
}
