//! Determines the source address of this node's VXLAN tunnels, and notices when it or its MTU changes.
//!
//! An operator may set the address that other nodes send to, with `--data-path-addr` or `--advertise-addr`. The source
//! is that address, or the one that a router translates it to. Otherwise the source is the address from which the node
//! reaches its manager, and the others send to the address that the manager sees. A session belongs to one source, so a
//! new one starts a new session. The managers then send the address to the other nodes, which move their tunnels.

mod path;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::kernel::Kernel;
use proto::Dial;
use tokio::sync::watch;

use crate::local_address;
use path::{mtu_problem, path_mtu, resolve};

/// A change of address is noticed within this time.
const CHECK_PERIOD: Duration = Duration::from_secs(1);
/// The MTU is checked every so many periods, since it matters less and takes more system calls.
const PERIODS_PER_MTU_CHECK: u32 = 10;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no route from this node to the manager")]
    NoRoute(#[source] io::Error),
    #[error("the address of this node has changed from {from} to {to}")]
    Changed { from: IpAddr, to: IpAddr },
    #[error("the MTU below this node's tunnels has changed to {to}, so it registers again")]
    MtuChanged { to: u32 },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TunnelAddress {
    /// The source address of this node's tunnels; none before the first session.
    pub local: Option<IpAddr>,
    /// A warning for users that the MTU is too small.
    pub mtu_problem: Option<String>,
}

/// This node's end of the tunnels, as it was when a session began.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TunnelEnd {
    pub local: IpAddr,
    pub mtu: Option<u32>,
}

pub(crate) struct TunnelAddressMonitor {
    /// The address that the operator has set.
    configured: Option<IpAddr>,
    /// Knows the source of sessions, if that is not the kernel's choice.
    dial: Option<Arc<dyn Dial>>,
    kernel: Arc<dyn Kernel>,
    published: watch::Sender<TunnelAddress>,
}

impl TunnelAddressMonitor {
    pub fn new(
        configured: Option<IpAddr>,
        dial: Option<Arc<dyn Dial>>,
        kernel: Arc<dyn Kernel>,
        published: watch::Sender<TunnelAddress>,
    ) -> Self {
        Self { configured, dial, kernel, published }
    }

    /// The source address for a session with the manager at `manager` (`host:port`).
    pub async fn determine(&self, manager: &str) -> Result<IpAddr, Error> {
        let local = match (self.source(manager).await, self.configured) {
            (Ok(local), _) | (Err(_), Some(local)) => local,
            (Err(error), None) => return Err(Error::NoRoute(error)),
        };
        self.check_mtu(manager, local).await;
        Ok(local)
    }

    /// The MTU of the device with the source address; none if there is no such device.
    pub async fn mtu(&self, manager: &str) -> Option<u32> {
        let local = self.source(manager).await.ok()?;
        self.kernel.underlay(local).await.map(|(_, mtu)| mtu)
    }

    /// Returns an error once the source address or its MTU differs from `end`.
    pub async fn until_changed(&self, manager: &str, end: TunnelEnd) -> Result<Infallible, Error> {
        // The name is resolved once, not in each period.
        let Ok(resolved) = resolve(manager).await else { return std::future::pending().await };
        let manager = &resolved.to_string();
        for period in 1_u32.. {
            tokio::time::sleep(CHECK_PERIOD).await;
            // Without a route, the source address is not known.
            if let Ok(now) = self.source(manager).await
                && now != end.local
            {
                tracing::info!(from = %end.local, to = %now, "this node's address has changed");
                return Err(Error::Changed { from: end.local, to: now });
            }
            if period % PERIODS_PER_MTU_CHECK == 0
                && let Some(now) = self.check_mtu(manager, end.local).await
                && Some(now) != end.mtu
            {
                return Err(Error::MtuChanged { to: now });
            }
        }
        std::future::pending().await
    }

    pub async fn source(&self, manager: &str) -> io::Result<IpAddr> {
        match self.configured {
            Some(configured) => local_address::behind(configured),
            None => {
                let manager = resolve(manager).await?;
                let chosen = self.dial.as_ref().and_then(|dial| dial.source(manager));
                chosen.map_or_else(|| local_address::towards(manager), Ok)
            }
        }
    }

    /// Publishes the address, with a warning if its MTU is too small. Returns the MTU.
    async fn check_mtu(&self, manager: &str, local: IpAddr) -> Option<u32> {
        let (device, path_mtu) = (self.kernel.underlay(local).await, path_mtu(manager).await);
        let mtu_problem =
            device.as_ref().and_then(|(name, mtu)| mtu_problem(local, name, *mtu, manager, path_mtu));
        let latest = TunnelAddress { local: Some(local), mtu_problem };
        self.published.send_if_modified(|published| {
            match (&published.mtu_problem, &latest.mtu_problem) {
                (before, Some(problem)) if before.as_ref() != Some(problem) => tracing::warn!("{problem}"),
                (Some(problem), None) => tracing::info!("solved: {problem}"),
                _ => {}
            }
            let has_changed = *published != latest;
            *published = latest;
            has_changed
        });
        device.map(|(_, mtu)| mtu)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io;
    use std::net::SocketAddr;
    use std::path::PathBuf;

    use ipnet::IpNet;
    use netdriver::{Desired, ResolverSockets, SandboxKey, Scope};
    use tokio::net::{TcpSocket, UdpSocket};

    use super::*;
    use engine::kernel::Outcome;

    /// A kernel with one device, whose MTU is too small.
    struct SmallMtu;

    #[compile_once::async_trait]
    impl Kernel for SmallMtu {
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

        async fn underlay(&self, _: IpAddr) -> Option<(String, u32)> {
            Some(("eth0".to_owned(), 1300))
        }
    }

    #[tokio::test]
    async fn tunnels_start_at_a_local_address_if_no_device_has_the_configured_one() {
        let (sender, published) = watch::channel(TunnelAddress::default());
        let monitor = TunnelAddressMonitor::new("127.9.9.9".parse().ok(), None, Arc::new(SmallMtu), sender);
        assert_eq!(monitor.determine("127.0.0.1:2377").await.unwrap().to_string(), "127.0.0.1");
        assert!(published.borrow().mtu_problem.as_ref().unwrap().contains("1300"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_address_or_mtu_is_noticed() {
        let (sender, published) = watch::channel(TunnelAddress::default());
        let monitor = TunnelAddressMonitor::new(None, None, Arc::new(SmallMtu), sender);
        let local = monitor.determine("127.0.0.1:2377").await.unwrap();
        assert_eq!(published.borrow().local, Some(local));
        let before: IpAddr = "127.9.9.9".parse().unwrap();
        let Err(changed) =
            monitor.until_changed("127.0.0.1:2377", TunnelEnd { local: before, mtu: Some(1300) }).await;
        assert!(matches!(changed, Error::Changed { from, to } if from == before && to == local), "{changed}");
        let Err(changed) =
            monitor.until_changed("127.0.0.1:2377", TunnelEnd { local, mtu: Some(1500) }).await;
        assert!(matches!(changed, Error::MtuChanged { to: 1300 }), "{changed}");
    }
}
