//! Decides when a request may replace a rollout that is under way.
//!
//! Quick pushes get their rollouts one after the other, but a commit that hangs does not hold its own fix back.

use std::time::{Duration, SystemTime};

use proto::model::{Source, SyncRequest};
use raft_store::Tables;

use crate::features::stacks::queue;

/// A newer commit leaves a rollout so much time to end.
const PATIENCE: Duration = Duration::from_mins(1);

/// The time from which the request may run. `None` until the stack or its source has changed.
pub fn start(view: &Tables, source: &Source, request: &SyncRequest) -> Option<SystemTime> {
    let rollout = view.stacks().by_name(source.stack()).map(|stack| &stack.rollout);

    match (source.rolling_sync(), rollout.filter(|rollout| rollout.is_in_progress())) {
        (Some(sync), _) if sync.request == request.number => Some(SystemTime::UNIX_EPOCH),
        _ if obstacle(view, source).is_some() => None,
        // Its result is about to be recorded.
        (Some(_), None) => None,
        (_, Some(rollout)) if !request.is_by_hand() => Some(rollout.started_at + PATIENCE),
        _ => Some(SystemTime::UNIX_EPOCH),
    }
}

/// Completes "waits for …", if the stack's rollout works on its data.
pub fn obstacle(view: &Tables, source: &Source) -> Option<String> {
    let stack = view.stacks().by_name(source.stack())?;
    let is_copying = stack.rollout.is_in_progress() && stack.rollout.data_step.is_some();
    queue::migration(view, stack).or_else(|| is_copying.then(|| "a copy of the stack's data".into()))
}
