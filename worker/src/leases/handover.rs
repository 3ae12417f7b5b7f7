//! Delays a shutdown until the standbys have the last writes. The leader then revokes the leases.

use std::time::Duration;

use proto::model::LeaseId;
use tokio::time::{Instant, sleep};

use super::{Leases, Session};

const TIMEOUT: Duration = Duration::from_mins(1);
/// This outlasts an election. The managers may also be shutting down.
const TIMEOUT_WITHOUT_SESSION: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Leases {
    /// The tasks must have ended. If the wait fails, [`Self::stop`] disarms the failovers.
    pub async fn hand_over(&self) {
        let volumes = self.gate.leased_volumes();
        if volumes.is_empty() {
            return;
        }

        tracing::info!(?volumes, "waiting for the last refresh of the standbys");
        let start = Instant::now();
        let mut connected_at = start;
        while start.elapsed() < TIMEOUT && connected_at.elapsed() < TIMEOUT_WITHOUT_SESSION {
            if let Some(session) = &*self.session.borrow() {
                if self.gate.lease_ids().iter().all(|id| is_revoked(session, id)) {
                    return self.stay_armed();
                }
                connected_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
        tracing::warn!(?volumes, "a standby lacks the last writes, so its volumes will not fail over");
    }
}

fn is_revoked(session: &Session, id: &LeaseId) -> bool {
    let mut leases = session.announced.iter().filter_map(|assignment| assignment.lease.as_ref());
    leases.any(|lease| lease.id == id.as_str() && lease.managers.as_ref().is_some_and(|it| it.is_revoked))
}
