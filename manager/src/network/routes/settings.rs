//! Reads what certificates need to know about the swarm as a whole.

use std::time::{Duration, SystemTime};

use proto::Clock;
use raft_store::Tables;

/// The swarm itself may have been created on a clock that was set to local time.
const MAX_ZONE_ERROR: Duration = Duration::from_secs(24 * 3600);

/// `None` while ACME is switched off.
pub(super) fn acme_directory(tables: &Tables) -> Option<&str> {
    tables.cluster()?.spec.acme.directory_url()
}

/// Grows with each change of the swarm's settings.
pub(super) fn cluster_version(tables: &Tables) -> u64 {
    tables.cluster().map_or(0, |cluster| cluster.meta.version)
}

/// The time by which certificates are judged. Clients go by their own clocks, whatever the swarm's time is.
///
/// But a clock from before the swarm was created is wrong, as on a machine without a battery that has just
/// started. Then the swarm's time is the better guess.
pub(super) fn wall_time(tables: &Tables, wall_clock: &Clock, swarm_time: SystemTime) -> SystemTime {
    let time = wall_clock.now();
    let is_wrong = tables.cluster().is_some_and(|cluster| time + MAX_ZONE_ERROR < cluster.meta.created_at);
    if is_wrong { swarm_time } else { time }
}
