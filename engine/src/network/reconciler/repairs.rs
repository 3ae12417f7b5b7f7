//! Repairs at once what the kernel reports that another program has removed. Audits find the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use netdriver::HostChange;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::kernel::Kernel;

/// Changes that are written to the log each time; the rest is only counted.
const MAX_LOGGED_CHANGES: usize = 5;
/// The most reports that are handled together. A firewall that is loaded again causes many at the same moment.
const MAX_REPORTS: usize = 64;
/// The pause after a repair. Another program may answer each one by undoing it.
const PAUSE: Duration = Duration::from_millis(250);

/// Restores rules until `stop`, and notifies `lost_associations` when encrypted networks need new ones.
pub(super) async fn monitor(
    kernel: Arc<dyn Kernel>,
    mended: Arc<AtomicU64>,
    lost_associations: &Notify,
    stop: CancellationToken,
) {
    let mut reports = kernel.host_changes().await.ready_chunks(MAX_REPORTS);
    while let Some(Some(changes)) = stop.run_until_cancelled(reports.next()).await {
        if changes.contains(&HostChange::Associations) {
            lost_associations.notify_one();
        }
        let mut outcomes = Vec::new();
        if changes.contains(&HostChange::Rules) {
            outcomes.push(kernel.restore_rules().await);
        }
        if changes.contains(&HostChange::Ports) {
            outcomes.push(kernel.restore_ports().await);
        }
        for (subject, error) in outcomes.iter().flat_map(|outcome| &outcome.errors) {
            tracing::warn!(%subject, error, "cannot restore the rules of the node's network");
        }
        let repairs: Vec<String> =
            outcomes.iter().flat_map(|outcome| &outcome.changes).map(ToString::to_string).collect();
        count(&repairs, &mended);
        if !repairs.is_empty() {
            let _ = stop.run_until_cancelled(sleep(PAUSE)).await;
        }
    }
}

/// Logs and counts changes that repair what another program has changed.
pub(super) fn count(changes: &[String], mended: &AtomicU64) {
    if changes.is_empty() {
        return;
    }
    let first: Vec<&str> = changes.iter().take(MAX_LOGGED_CHANGES).map(String::as_str).collect();
    tracing::warn!(
        changes = changes.len(),
        first = first.join("; "),
        "mended the node's network, which others had changed"
    );
    mended.fetch_add(changes.len() as u64, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io;
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use futures_util::stream::{self, BoxStream};
    use ipnet::IpNet;
    use netdriver::{Action, Change, Desired, Netns, ResolverSockets, SandboxKey, Scope};
    use tokio::net::{TcpSocket, UdpSocket};
    use tokio::time::Instant;

    use super::*;
    use crate::kernel::Outcome;

    /// A kernel whose rules another program removes again after each repair.
    struct Contested;

    #[async_trait::async_trait]
    impl Kernel for Contested {
        async fn host_changes(&self) -> BoxStream<'static, HostChange> {
            stream::iter([HostChange::Rules; 3 * MAX_REPORTS]).boxed()
        }

        async fn restore_rules(&self) -> Outcome {
            let change = Action { netns: Netns::Host, change: Change::RemoveRules };
            Outcome { changes: vec![change], ..Outcome::default() }
        }

        async fn ensure(&self, _: &Desired, _: Scope) -> Outcome {
            Outcome::default()
        }

        fn sandbox_path(&self, _: &SandboxKey) -> PathBuf {
            PathBuf::new()
        }

        async fn resolver_sockets(&self, _: &SandboxKey) -> io::Result<ResolverSockets> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn udp_towards(&self, _: &SandboxKey, _: SocketAddr) -> io::Result<UdpSocket> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn tcp_towards(&self, _: &SandboxKey, _: SocketAddr) -> io::Result<TcpSocket> {
            Err(io::ErrorKind::Unsupported.into())
        }

        async fn routes(&self) -> BTreeSet<IpNet> {
            BTreeSet::new()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_a_pause_after_each_repair() {
        let (start, mended) = (Instant::now(), Arc::<AtomicU64>::default());
        monitor(Arc::new(Contested), mended.clone(), &Notify::new(), CancellationToken::new()).await;
        assert_eq!(mended.load(Ordering::Relaxed), 3);
        assert!(start.elapsed() >= PAUSE * 3, "{:?}", start.elapsed());
    }
}
