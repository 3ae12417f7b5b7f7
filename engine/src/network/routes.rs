//! Follows the host's routes, for the managers, the gateway and the MTU of interfaces.
//!
//! Managers give new networks subnets that no node has a route for, so a session has to tell them about new routes. The
//! gateway bridge has to move if the host begins to use its subnet for something else, and interfaces follow the MTU of
//! the devices that the routes use.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};
use futures_util::StreamExt;
use ipnet::IpNet;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::reconciler::Request;
use crate::kernel::Kernel;

/// The routes are read so often even if the kernel reports no change, as it does not report all of them.
const PERIOD: Duration = Duration::from_secs(60);
/// Changes within a pause are handled together. Pauses grow while routes keep changing, since all are read each time.
const PAUSE: ExponentialBuilder = backoff::between(Duration::from_millis(50), Duration::from_secs(10));

/// The subnets that the host uses itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostRoutes {
    /// The subnets of the bridges of local networks.
    pub bridges: BTreeSet<IpNet>,
    /// The destinations of all other routes, without those of overlay networks.
    pub others: BTreeSet<IpNet>,
    /// Tasks reach the outside over IPv6.
    pub has_ipv6_egress: bool,
}

/// Keeps `published` up to date until `stop`. If another part sets it to `None`, the routes are read at once.
pub(super) async fn monitor(
    kernel: Arc<dyn Kernel>,
    published: watch::Sender<Option<HostRoutes>>,
    requests: mpsc::UnboundedSender<Request>,
    stop: CancellationToken,
) {
    let mut changes = kernel.route_changes().await;
    let (mut pauses, mut reader) = (PAUSE.build(), published.subscribe());
    loop {
        let has_host_changed = kernel.refresh_mtus().await;
        let routes = Some(HostRoutes {
            bridges: kernel.bridge_subnets().await,
            others: kernel.routes().await,
            has_ipv6_egress: kernel.has_ipv6_egress(),
        });
        published.send_if_modified(|known| {
            let has_changed = *known != routes;
            *known = routes;
            has_changed
        });
        if has_host_changed || kernel.must_move_gateway().await {
            // The reconciler ends only when the engine stops.
            let _ = requests.send(Request::FollowHost);
        }
        let next = async {
            if timeout(PERIOD, changes.next()).await.is_err() {
                pauses = PAUSE.build();
                return;
            }
            let others = changes.by_ref().for_each(|()| std::future::ready(()));
            let _ = timeout(backoff::next(&mut pauses), others).await;
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = next => {}
            _ = reader.wait_for(Option::is_none) => {}
        }
    }
}
