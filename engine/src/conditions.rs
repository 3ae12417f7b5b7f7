//! Watches this machine's disk, memory, clock and conntrack table. See `docs/operate/node-conditions.md`.
//!
//! `disk` probes the data root, and `state` decides when a condition begins and ends. The worker reports the
//! result.
//!
//! Invariant: nothing but the probe itself waits for the disk.

mod disk;
mod state;

use std::convert::Infallible;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metrics::Scrape;
use netdriver::conntrack_table;
use parking_lot::Mutex;
use procfs::{Current as _, Meminfo};
use proto::model::{NodeCondition, NodeConditions};
use proto::stats::DiskSpace;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::blocking::blocking;
use state::{Reading, State};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Most checks write nothing, which spares flash memory.
const CHECKS_PER_SYNC: u32 = 6;
/// Opening a file waits only for a file system that is frozen or hangs.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// A sync also waits for a slow disk that is busy with a large image.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

/// The warnings that a node would give about the free space in `directory`.
pub fn space_warnings(directory: &Path) -> Vec<String> {
    let conditions = Conditions::default();
    if let Ok(space) = disk::Space::of(directory) {
        conditions.observe_space(&space);
    }
    conditions.warnings()
}

/// A handle; all clones share the same conditions.
#[derive(Clone, Default)]
pub struct Conditions {
    state: Arc<Mutex<State>>,
    current: watch::Sender<NodeConditions>,
    /// The seconds by which this clock is ahead of the leader's, and 0 while that is unknown.
    clock_offset: Arc<Mutex<f64>>,
}

impl Conditions {
    pub fn current(&self) -> NodeConditions {
        *self.current.borrow()
    }

    pub fn subscribe(&self) -> watch::Receiver<NodeConditions> {
        self.current.subscribe()
    }

    /// One line for each condition, with its measurement and its remedy.
    pub fn warnings(&self) -> Vec<String> {
        let state = self.state.lock();
        state.conditions().to_show().map(|condition| state.warning(condition)).collect()
    }

    /// The last measurement, so that a stalled disk does not block the caller.
    pub fn disk_space(&self) -> Option<DiskSpace> {
        let Reading::Supply { free, total } = self.state.lock().reading(NodeCondition::LowDiskSpace)? else {
            return None;
        };
        Some(DiskSpace { total_bytes: total, free_bytes: free, ..DiskSpace::default() })
    }

    /// Takes the time that the leader's clock shows now, or `None` if the node has no leader to compare with.
    pub fn compare_clock(&self, leader: Option<SystemTime>) {
        let offset = |leader| metrics::timestamp(SystemTime::now()) - metrics::timestamp(leader);
        *self.clock_offset.lock() = leader.map_or(0.0, offset);
    }

    pub fn collect_metrics(&self, scrape: &Scrape) {
        let state = self.state.lock();
        let conditions =
            scrape.gauge("swarm_node_condition", "1 while the node has the condition.", ["condition"]);
        for condition in NodeCondition::ALL {
            conditions.add([condition.name()], state.conditions().has(condition).into());
        }

        let gauge = |name, help, value| scrape.gauge(name, help, []).add([], value);
        if let Some(Reading::Supply { free, total }) = state.reading(NodeCondition::LowDiskSpace) {
            gauge("swarm_node_disk_free_bytes", "Free space on the data root's file system.", free as f64);
            gauge("swarm_node_disk_size_bytes", "The size of the data root's file system.", total as f64);
        }
        if let Some(Reading::Supply { free, total }) = state.reading(NodeCondition::ConntrackFull) {
            gauge("swarm_node_conntrack_entries", "Connections that the host tracks.", (total - free) as f64);
            gauge("swarm_node_conntrack_limit", "Connections that the host can track.", total as f64);
        }
        let offset = *self.clock_offset.lock();
        gauge("swarm_node_clock_offset_seconds", "How far the clock is ahead of the leader's.", offset);
    }

    pub async fn monitor(&self, data_root: &Path) -> Infallible {
        tokio::join!(self.monitor_disk(data_root), self.monitor_kernel()).0
    }

    /// Monitors a condition that another part of the node can test.
    pub async fn monitor_check<F: Future<Output = bool>>(
        &self,
        condition: NodeCondition,
        is_failing: impl Fn() -> F,
    ) -> Infallible {
        loop {
            self.observe(condition, if is_failing().await { Reading::Failed } else { Reading::Passed });
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn monitor_disk(&self, data_root: &Path) -> Infallible {
        loop {
            for check in 1..=CHECKS_PER_SYNC {
                let root = data_root.to_owned();
                let opening = blocking(move || (disk::Space::of(&root), disk::open_probe(&root)));
                let (space, probe) = self.wait_for_disk(OPEN_TIMEOUT, opening).await;
                if let Ok(space) = space {
                    self.observe_space(&space);
                }

                let must_sync = check == CHECKS_PER_SYNC || self.current().blocking().is_some();
                let probed = match probe {
                    Ok(file) if must_sync => {
                        self.wait_for_disk(SYNC_TIMEOUT, blocking(move || disk::sync(&file))).await
                    }
                    opened => opened.map(drop),
                };
                self.observe(NodeCondition::DiskErrors, disk::reading_of(&probed));
                self.observe(NodeCondition::DiskStalled, Reading::Passed);
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn observe_space(&self, space: &disk::Space) {
        self.observe(NodeCondition::LowDiskSpace, space.bytes);
        self.observe(NodeCondition::DiskFull, space.bytes);
        self.observe(NodeCondition::LowInodes, space.inodes);
    }

    /// Reports a stall after `limit`, and keeps waiting: another attempt would only block another thread.
    async fn wait_for_disk<T>(&self, limit: Duration, operation: impl Future<Output = T>) -> T {
        let mut operation = pin!(operation);
        // Counting seconds leaves out the time for which the whole process was suspended.
        for _ in 0..limit.as_secs() {
            if let Ok(outcome) = timeout(Duration::from_secs(1), &mut operation).await {
                return outcome;
            }
        }

        self.observe(NodeCondition::DiskStalled, Reading::Failed);
        operation.await
    }

    async fn monitor_kernel(&self) -> Infallible {
        loop {
            if let Ok(Meminfo { mem_available: Some(free), mem_total: total, .. }) = Meminfo::current() {
                self.observe(NodeCondition::MemoryPressure, Reading::Supply { free, total });
            }
            self.check_conntrack();

            let seconds = *self.clock_offset.lock();
            self.observe(NodeCondition::ClockSkew, Reading::Offset { seconds });
            sleep(CHECK_INTERVAL).await;
        }
    }

    fn check_conntrack(&self) {
        let Some(usage) = conntrack_table::usage() else { return };

        // The kernel may load the table long after the daemon has started.
        let is_new = self.state.lock().reading(NodeCondition::ConntrackFull).is_none();
        if is_new && let Err(error) = conntrack_table::enlarge() {
            tracing::warn!(%error, limit = usage.limit, "cannot raise the sysctl net.netfilter.nf_conntrack_max");
        }

        let free = usage.limit.saturating_sub(usage.entries);
        self.observe(NodeCondition::ConntrackFull, Reading::Supply { free, total: usage.limit });
    }

    fn observe(&self, condition: NodeCondition, reading: Reading) {
        let conditions = self.state.lock().observe(condition, reading);
        if !self.current.send_if_modified(|before| std::mem::replace(before, conditions) != conditions) {
            return;
        }

        if conditions.has(condition) {
            let warning = self.state.lock().warning(condition);
            tracing::warn!(condition = condition.name(), "{warning}");
        } else {
            tracing::info!(condition = condition.name(), "a condition of this node has ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_disk_has_not_stalled() {
        let conditions = Conditions::default();
        conditions.wait_for_disk(SYNC_TIMEOUT, sleep(SYNC_TIMEOUT / 2)).await;
        assert!(conditions.current().is_empty());

        conditions.wait_for_disk(SYNC_TIMEOUT, sleep(SYNC_TIMEOUT * 2)).await;
        assert_eq!(conditions.current().blocking(), Some(NodeCondition::DiskStalled));
    }
}
