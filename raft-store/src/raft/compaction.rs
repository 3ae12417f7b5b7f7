//! Takes snapshots and purges the log behind them, as the settings of the swarm say.
//!
//! Raft itself would have to know the settings when it starts. They are part of the replicated state, so that a change
//! counts at once on every manager. `replica` writes the snapshots, and `log` removes the entries.
//!
//! Invariant: the log goes back to the oldest snapshot that is kept, so that a manager can start from each of them.
//! Only a snapshot from a leader, and a change of the data key, remove everything older.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;
use proto::model::RaftConfig;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::replica::{Raft, Replica};
use super::transport::IncomingSnapshots;
use crate::host::blocking;
use crate::raft_types::{Group, LogId, Metrics};

/// The time until a snapshot is requested again. Raft ignores a request while it takes another snapshot, which may be
/// older than the request.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two checks of a growing log. Raft's metrics change several times for each entry, and a
/// task that follows every change keeps waking a second thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// More entries than a manager applies during that pause.
const ENTRIES_PER_CHECK: u64 = 500;

/// The number of objects from which a snapshot counts as large. A smaller one is written in a few hundredths of a
/// second.
const LARGE_SNAPSHOT_OBJECTS: u64 = 10_000;

/// The size of new secrets and configs after which a snapshot is due, however few entries they are. It is more than the
/// data in a snapshot.
const MAX_LOGGED_DATA_BYTES: usize = 256 << 20;

/// An entry can write hundreds of objects. A snapshot is therefore also due when the log has this many writes for each object,
/// and at least the minimum. That bounds the time to replay the log after a restart.
const MAX_WRITES_PER_OBJECT: usize = 3;
const MIN_WRITES: usize = 100_000;

/// Follows one of the replica's counters, to find out how much it has grown since the newest snapshot.
#[derive(Default)]
struct SinceSnapshot {
    snapshot: u64,
    /// The count when that snapshot was first seen.
    count: usize,
}

impl SinceSnapshot {
    fn growth(&mut self, snapshot: u64, count: usize) -> usize {
        if snapshot != self.snapshot {
            *self = Self { snapshot, count };
        }
        count.saturating_sub(self.count)
    }
}

pub(crate) struct Compaction {
    raft: Raft,
    metrics: WatchReceiverOf<Group, Metrics>,
    replica: Replica,
    incoming: Arc<IncomingSnapshots>,
    /// The progress at the last check.
    checked: LogProgress,
    requested_at: Option<Instant>,
    is_waiting_for_space: bool,
    /// The last entry up to which a purge was requested. A leader purges when it has sent the entries that it is
    /// sending.
    purging: Option<u64>,
    /// The number of older snapshots that were kept at the last removal.
    trimmed: Option<u64>,
    logged_data: SinceSnapshot,
    logged_writes: SinceSnapshot,
}

/// For each kind of progress, the index of the entry that comes next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LogProgress {
    applied: u64,
    snapshot: u64,
    oldest_snapshot: u64,
    purged: u64,
}

impl LogProgress {
    /// Returns whether a snapshot is due. A large one, of `size` objects, is due after at least as many entries, so
    /// that the cost of snapshots for each entry does not grow with the number of objects.
    fn snapshot_is_due(&self, config: &RaftConfig, size: u64) -> bool {
        let least = if size > LARGE_SNAPSHOT_OBJECTS { size } else { 1 };
        let interval = config.snapshot_interval.max(least);
        self.applied >= self.snapshot.saturating_add(interval)
    }

    /// Returns whether a snapshot could become due during a pause.
    fn snapshot_is_near(&self, config: &RaftConfig, size: u64) -> bool {
        let after_pause = Self { applied: self.applied + ENTRIES_PER_CHECK, ..*self };
        after_pause.snapshot_is_due(config, size)
    }

    /// Returns the last entry to purge, if there is any.
    fn purge_up_to(&self, config: &RaftConfig) -> Option<u64> {
        let kept = self.snapshot.saturating_sub(config.log_entries_for_slow_followers);
        let first = kept.min(self.oldest_snapshot);
        first.checked_sub(1).filter(|_| first > self.purged)
    }
}

/// The error when Raft has stopped.
struct Stopped;

impl Compaction {
    pub(crate) fn new(raft: &Raft, replica: Replica, incoming: Arc<IncomingSnapshots>) -> Self {
        let (raft, metrics) = (raft.clone(), raft.metrics());
        Self {
            raft,
            metrics,
            replica,
            incoming,
            checked: LogProgress::default(),
            requested_at: None,
            is_waiting_for_space: false,
            purging: None,
            trimmed: None,
            logged_data: SinceSnapshot::default(),
            logged_writes: SinceSnapshot::default(),
        }
    }

    pub(crate) async fn run(mut self, stop: CancellationToken) {
        while let Ok(()) = self.step().await {
            self.pause_after_new_entries().await;

            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                changed = self.metrics.changed() => if changed.is_err() { return },
                () = sleep(RETRY_INTERVAL), if self.requested_at.is_some() => {}
            }
        }
    }

    /// An idle manager does not pause, because the timer would wake it once more for each heartbeat.
    async fn pause_after_new_entries(&mut self) {
        let progress = self.progress();
        let has_grown = progress.applied > self.checked.applied;
        self.checked = progress;

        if has_grown && !progress.snapshot_is_near(&self.replica.config(), self.replica.object_count()) {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn step(&mut self) -> Result<(), Stopped> {
        let config = self.replica.config();
        if self.trimmed != Some(config.keep_old_snapshots) {
            self.trim(config.keep_old_snapshots).await;
        }
        let progress = self.progress();
        if let Some(applied) = progress.applied.checked_sub(1) {
            self.incoming.forget_up_to(applied).await;
        }
        if !self.snapshot_is_due(&progress, &config) {
            self.requested_at = None;
        } else if self.requested_at.is_none_or(|requested_at| requested_at.elapsed() >= RETRY_INTERVAL) {
            self.requested_at = Some(Instant::now());
            if !self.waits_for_space() {
                self.raft.trigger().snapshot().await.map_err(|_| Stopped)?;
            }
        }
        match progress.purge_up_to(&config).filter(|last| self.purging.is_none_or(|purging| *last > purging))
        {
            Some(last) => {
                self.purging = Some(last);
                self.raft.trigger().purge_log(last).await.map_err(|_| Stopped)
            }
            None => Ok(()),
        }
    }

    fn snapshot_is_due(&mut self, progress: &LogProgress, config: &RaftConfig) -> bool {
        let objects = self.replica.object_count();
        let data_bytes = self.logged_data.growth(progress.snapshot, self.replica.created_data_bytes());
        let writes = self.logged_writes.growth(progress.snapshot, self.replica.writes());
        progress.snapshot_is_due(config, objects)
            || data_bytes >= MAX_LOGGED_DATA_BYTES
            || writes >= MIN_WRITES.max(MAX_WRITES_PER_OBJECT * objects as usize)
    }

    /// Raft stops if it cannot write a snapshot. That costs several managers nothing, since another one leads then. The
    /// only manager waits for space instead, and keeps its log until then.
    fn waits_for_space(&mut self) -> bool {
        let is_only_voter = self.metrics.borrow_watched().membership_config.voter_ids().count() == 1;
        let waits = is_only_voter && self.replica.lacks_space();
        if waits && !self.is_waiting_for_space {
            tracing::warn!("the disk is almost full: no snapshot is taken until there is more space");
        }
        self.is_waiting_for_space = waits;
        waits
    }

    async fn trim(&mut self, older: u64) {
        self.trimmed = Some(older);
        let replica = self.replica.clone();
        if let Ok(Err(error)) = blocking(move || replica.trim(older)).await {
            tracing::warn!(%error, "old snapshots cannot be removed now: retrying after the next snapshot");
        }
    }

    fn progress(&self) -> LogProgress {
        let next = |at: &Option<LogId>| at.as_ref().map_or(0, |at| at.index + 1);
        let metrics = self.metrics.borrow_watched();
        let snapshot = next(&metrics.snapshot);
        let oldest_snapshot = self.replica.oldest_snapshot().map_or(snapshot, |oldest| oldest + 1);
        LogProgress {
            applied: next(&metrics.last_applied),
            snapshot,
            oldest_snapshot,
            purged: next(&metrics.purged),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(snapshot_interval: u64, log_entries_for_slow_followers: u64) -> RaftConfig {
        RaftConfig { snapshot_interval, log_entries_for_slow_followers, ..RaftConfig::default() }
    }

    #[test]
    fn a_snapshot_is_near_at_the_end_of_a_long_interval_and_throughout_a_short_one() {
        let at = |applied| LogProgress { applied, ..LogProgress::default() };

        assert!(!at(9_000).snapshot_is_near(&config(10_000, 0), 0));
        assert!(at(9_900).snapshot_is_near(&config(10_000, 0), 0));
        assert!(at(0).snapshot_is_near(&config(100, 0), 0));
    }

    #[test]
    fn a_snapshot_is_due_after_the_configured_number_of_entries() {
        let at = |applied, snapshot| LogProgress { applied, snapshot, ..LogProgress::default() };
        for (progress, interval, size, due) in [
            (at(9, 0), 10, 1, false),
            (at(10, 0), 10, 1, true),
            (at(19, 10), 10, 10, false),
            (at(20, 10), 10, 10, true),
            (at(20, 20), 0, 0, false),
            (at(21, 20), 0, 0, true),
            (at(21, 20), u64::MAX, 0, false),
            (at(20, 10), 10, LARGE_SNAPSHOT_OBJECTS, true),
            (at(LARGE_SNAPSHOT_OBJECTS + 10, 10), 10, LARGE_SNAPSHOT_OBJECTS + 1, false),
            (at(LARGE_SNAPSHOT_OBJECTS + 11, 10), 10, LARGE_SNAPSHOT_OBJECTS + 1, true),
        ] {
            let found = progress.snapshot_is_due(&config(interval, 0), size);
            assert_eq!(found, due, "{progress:?}, {interval}, {size}");
        }
    }

    #[test]
    fn a_counter_starts_again_with_each_snapshot() {
        let mut logged = SinceSnapshot::default();
        let steps = [(0, 9), (0, 10), (300, 10), (300, 19), (400, 0)];
        assert_eq!(steps.map(|(snapshot, count)| logged.growth(snapshot, count)), [9, 10, 0, 9, 0]);
    }

    #[test]
    fn the_log_is_purged_up_to_the_oldest_snapshot_that_is_kept() {
        let at = |snapshot, oldest_snapshot, purged| LogProgress {
            applied: 500,
            snapshot,
            oldest_snapshot,
            purged,
        };
        for (progress, kept, last) in [
            (at(0, 0, 0), 0, None),
            (at(100, 100, 0), 0, Some(99)),
            (at(100, 100, 100), 0, None),
            (at(100, 100, 0), 30, Some(69)),
            (at(100, 100, 70), 30, None),
            (at(100, 100, 0), 1000, None),
            (at(100, 50, 0), 30, Some(49)),
            (at(100, 50, 50), 30, None),
            (at(100, 90, 0), 30, Some(69)),
        ] {
            assert_eq!(progress.purge_up_to(&config(10, kept)), last, "{progress:?}, {kept}");
        }
    }
}
