//! Decides which slots of a large stop-first update get their new task only after the old one has stopped.
//!
//! Usually the new task is prepared meanwhile, above all to pull its image. That costs two more writes, and each node pulls
//! only once. An update with very large batches therefore prepares only about one task for each node.

use std::time::{Duration, SystemTime};

use proto::model::{Service, Task, TaskState};
use raft_store::Tables;

use crate::rules::tasks::slot::{SlotTasks, is_up_to_date, may_still_run};

/// An update with at most this parallelism prepares all its tasks.
const LARGE_BATCH: u64 = 1000;
/// If the old task needs longer to stop, the new one is prepared after all.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The last slot whose task is prepared ahead. It is rounded up, so that it rarely changes when nodes join.
pub(super) fn last_prepared_slot(view: &Tables, service: &Service) -> u64 {
    match service.update_config().parallelism {
        1..=LARGE_BATCH => u64::MAX,
        _ => LARGE_BATCH.max(view.nodes().len() as u64).next_power_of_two(),
    }
}

/// The time until which the slot stays without a new task, unless the old one stops earlier.
pub(super) fn vacant_until(view: &Tables, service: &Service, slot: &SlotTasks<'_>) -> Option<SystemTime> {
    let old = slot.not_removed().next_back().filter(|task| task.desired > TaskState::Running)?;
    must_stop_first(view, service, old).then(|| old.meta.updated_at + MAX_WAIT)
}

/// Returns whether the successor of `old` is created only after `old` has stopped.
pub(super) fn must_stop_first(view: &Tables, service: &Service, old: &Task) -> bool {
    old.slot.0 > last_prepared_slot(view, service) && may_still_run(view, old) && !is_up_to_date(service, old)
}
