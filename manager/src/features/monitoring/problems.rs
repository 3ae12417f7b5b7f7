//! The one list of the swarm's problems, each with its cause and remedy. See `docs/internals/problems.md`.
//!
//! Each kind of object has a module that judges it. `summaries`, `notify` and the metrics only show the result.
//!
//! Invariant: the list is a function of a [`Snapshot`], and is computed only when somebody reads it.

mod backups;
mod cause;
mod certificates;
mod diverged;
mod failover;
mod gauges;
mod incident;
pub(crate) mod list;
pub(crate) mod networks;
pub(crate) mod nodes;
mod placement;
mod protection;
mod recovery;
pub(crate) mod routes;
pub(crate) mod services;
mod snapshot;
pub(crate) mod sources;
pub(crate) mod stacks;
mod standbys;
mod swarm;
#[cfg(test)]
mod tests;
mod time_gap;
mod unused_data;
mod volumes;

use std::sync::Arc;
use std::time::Instant;

use metrics::Scrape;
use proto::model::NodeCondition;
use proto::stats::Problem;
use raft_store::{Member, Store};
use tokio::sync::Semaphore;

use self::certificates::NodeCertificates;
pub(crate) use self::snapshot::Snapshot;
use self::time_gap::TimeGap;
use crate::error::Error;
use crate::features::monitoring::stats::Stats;
use crate::infra::managers::Managers;

/// A handle for reading the list on this manager.
#[derive(Clone)]
pub struct Problems {
    store: Store,
    stats: Arc<Stats>,
    certificates: Arc<NodeCertificates>,
    time_gap: Arc<TimeGap>,
    /// However many clients ask, they take at most one CPU from the manager.
    permit: Arc<Semaphore>,
}

impl Problems {
    pub(crate) fn new(store: Store, stats: Arc<Stats>) -> Self {
        Self {
            store,
            stats,
            certificates: Arc::default(),
            time_gap: Arc::default(),
            permit: Arc::new(Semaphore::new(1)),
        }
    }

    pub async fn collect_metrics(&self, scrape: &Scrape) {
        match self.list().await {
            Ok(problems) => gauges::add(scrape, &problems),
            Err(error) => tracing::error!(%error, "cannot list the swarm's problems"),
        }
    }

    pub(crate) async fn list(&self) -> Result<Vec<Problem>, Error> {
        let members = Managers::of(&self.store).status().await;
        self.inspect(members, list::all).await
    }

    /// Calls `read` on a blocking thread, since it may read every task.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        members: Vec<Member>,
        read: impl FnOnce(&Snapshot) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.permit).acquire_owned().await;
        let snapshot = self.snapshot(members);

        let reading = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            read(&snapshot)
        });
        reading.await.map_err(|error| Error::Internal(error.to_string()))
    }

    pub(crate) fn snapshot(&self, members: Vec<Member>) -> Snapshot {
        let raft_id = self.store.raft_id();
        let own_node = members.iter().find(|it| it.raft_id == raft_id).map(|it| it.node_id.clone());
        let stalled = self.store.stalled_node().map(|_| NodeCondition::DiskStalled);
        let full = self.store.space_problem().map(|_| NodeCondition::DiskFull);

        Snapshot {
            tables: self.store.view(),
            members,
            has_leader: self.store.leadership().borrow().leader.is_some(),
            own_node,
            store_condition: stalled.or(full),
            stats: Arc::clone(&self.stats),
            certificates: Arc::clone(&self.certificates),
            now: self.store.clock().now(),
            wall_time: self.store.wall_clock().now(),
            time_gap: self.time_gap.observe(self.store.clock_lead(), Instant::now()),
        }
    }
}
