//! Repairs at once what the kernel reports that another program has removed. Audits find the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::StreamExt;
use netdriver::HostChange;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::kernel::{Kernel, Outcome};

/// Changes that are written to the log each time; the rest is only counted.
const MAX_LOGGED_CHANGES: usize = 5;
/// The most reports that are handled together. A firewall that is loaded again causes many at the same moment.
const MAX_REPORTS: usize = 64;
/// The pause after a repair. Another program may answer each one by undoing it.
const PAUSE: Duration = Duration::from_millis(250);
/// The pauses between attempts after a failure. A firewall that is being loaded can make one fail, and may cause no further report.
const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(100), Duration::from_secs(60));

/// The losses that only a reconciliation repairs.
#[derive(Default)]
pub(super) struct Losses {
    /// Encrypted networks need new associations.
    pub associations: Notify,
    /// Devices of the host are not as they were set up.
    pub devices: Notify,
}

/// Restores rules until `stop`, and reports the other losses.
pub(super) async fn monitor(
    kernel: Arc<dyn Kernel>,
    mended: Arc<AtomicU64>,
    losses: &Losses,
    stop: CancellationToken,
) {
    let mut reports = kernel.host_changes().await.ready_chunks(MAX_REPORTS);
    let (mut failed, mut pauses) = (Vec::new(), RETRY.build());
    loop {
        let mut changes = tokio::select! {
            () = stop.cancelled() => return,
            Some(changes) = reports.next() => changes,
            () = backoff::sleep(&mut pauses), if !failed.is_empty() => Vec::new(),
        };
        changes.append(&mut failed);
        let mut repairs = Vec::new();
        for change in HostChange::ALL.into_iter().filter(|change| changes.contains(change)) {
            let outcome = repair(&*kernel, change, losses).await;
            for (subject, error) in &outcome.errors {
                tracing::warn!(%subject, error, "cannot restore the rules of the node's network");
            }
            failed.extend((!outcome.errors.is_empty()).then_some(change));
            repairs.extend(outcome.changes.iter().map(ToString::to_string));
        }
        if failed.is_empty() {
            pauses = RETRY.build();
        }
        count(&repairs, &mended);
        if !repairs.is_empty() || changes.contains(&HostChange::Devices) {
            let _ = stop.run_until_cancelled(sleep(PAUSE)).await;
        }
    }
}

async fn repair(kernel: &dyn Kernel, change: HostChange, losses: &Losses) -> Outcome {
    match change {
        HostChange::Rules => return kernel.restore_rules().await,
        HostChange::Ports => return kernel.restore_ports().await,
        HostChange::Sandboxes => return kernel.restore_sandboxes().await,
        HostChange::Associations => losses.associations.notify_one(),
        HostChange::Devices => losses.devices.notify_one(),
    }
    Outcome::default()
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
        "repaired the node's network, which another program had changed"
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
    use netdriver::{Action, Change, Desired, Netns, ResolverSockets, SandboxKey, Scope, Subject};
    use tokio::net::{TcpSocket, UdpSocket};
    use tokio::time::timeout;

    use super::*;

    /// A kernel whose rules another program removes so many times, and whose first repairs fail.
    struct Contested {
        reports: usize,
        failures: AtomicU64,
    }

    #[compile_once::async_trait]
    impl Kernel for Contested {
        async fn host_changes(&self) -> BoxStream<'static, HostChange> {
            stream::repeat(HostChange::Rules).take(self.reports).boxed()
        }

        async fn restore_rules(&self) -> Outcome {
            if self.failures.load(Ordering::Relaxed) > 0 {
                self.failures.fetch_sub(1, Ordering::Relaxed);
                return Outcome { errors: vec![(Subject::Host, "busy".to_owned())], ..Outcome::default() };
            }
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

    /// The number of repairs within this time.
    async fn repairs(reports: usize, failures: u64, time: Duration) -> u64 {
        let (kernel, mended) =
            (Contested { reports, failures: failures.into() }, Arc::<AtomicU64>::default());
        let losses = Losses::default();
        timeout(time, monitor(Arc::new(kernel), mended.clone(), &losses, CancellationToken::new()))
            .await
            .unwrap_err();
        mended.load(Ordering::Relaxed)
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_a_pause_after_each_repair() {
        assert_eq!(repairs(9 * MAX_REPORTS, 0, PAUSE * 5 / 2).await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repair_that_fails_is_tried_again_without_another_report() {
        assert_eq!(repairs(1, 2, Duration::from_secs(1)).await, 1);
    }
}
