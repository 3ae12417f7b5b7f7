//! Determines the address of this node's VXLAN tunnels, and checks that it stays usable.
//!
//! An operator may set the address with `--data-path-addr` or `--advertise-addr`. Then it stays, and users are warned
//! when no device has it any more. Otherwise it is the address from which the node reaches its manager, and follows the
//! machine: a session belongs to one address, so a new address starts a new session. The managers then send the address
//! to the other nodes, which move their tunnels.

mod path;

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::kernel::Kernel;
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
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TunnelAddress {
    /// The source address of this node's tunnels; none before the first session.
    pub local: Option<IpAddr>,
    /// A warning for users that no device has the address.
    missing: Option<String>,
    /// A warning for users that the MTU is too small.
    mtu: Option<String>,
}

impl TunnelAddress {
    /// Warnings for users, in one line each.
    pub fn problems(&self) -> impl Iterator<Item = &String> {
        self.missing.iter().chain(&self.mtu)
    }
}

pub(crate) struct TunnelAddressMonitor {
    /// The address that the operator has set.
    configured: Option<IpAddr>,
    kernel: Arc<dyn Kernel>,
    published: watch::Sender<TunnelAddress>,
}

impl TunnelAddressMonitor {
    pub fn new(
        configured: Option<IpAddr>,
        kernel: Arc<dyn Kernel>,
        published: watch::Sender<TunnelAddress>,
    ) -> Self {
        Self { configured, kernel, published }
    }

    /// The address for a session with the manager at `manager` (`host:port`).
    pub async fn determine(&self, manager: &str) -> Result<IpAddr, Error> {
        let local = match self.configured {
            Some(configured) => configured,
            None => resolve(manager).await.and_then(local_address::towards).map_err(Error::NoRoute)?,
        };
        self.publish(local, self.mtu_problem(manager, local).await);
        Ok(local)
    }

    /// Returns an error once the node reaches its manager from another address than `local`.
    pub async fn until_changed(&self, manager: &str, local: IpAddr) -> Result<Infallible, Error> {
        // The name is resolved once, not in each period.
        let Ok(resolved) = resolve(manager).await else { return std::future::pending().await };
        let manager = &resolved.to_string();
        let mut mtu = self.published.borrow().mtu.clone();
        for period in 1_u32.. {
            tokio::time::sleep(CHECK_PERIOD).await;
            if self.configured.is_none()
                // Without a route to the manager, the node's address is not known.
                && let Ok(now) = local_address::towards(resolved)
                && now != local
            {
                tracing::info!(from = %local, to = %now, "this node's address has changed");
                return Err(Error::Changed { from: local, to: now });
            }
            if period % PERIODS_PER_MTU_CHECK == 0 {
                mtu = self.mtu_problem(manager, local).await;
            }
            self.publish(local, mtu.clone());
        }
        std::future::pending().await
    }

    async fn mtu_problem(&self, manager: &str, local: IpAddr) -> Option<String> {
        let (device, mtu) = self.kernel.underlay(local).await?;
        mtu_problem(local, &device, mtu, manager, path_mtu(manager).await)
    }

    fn publish(&self, local: IpAddr, mtu: Option<String>) {
        let missing = self.configured.filter(|address| !is_assigned(*address)).map(missing_address);
        let latest = TunnelAddress { local: Some(local), missing, mtu };
        self.published.send_if_modified(|published| {
            let is_in = |all: &TunnelAddress, problem| all.problems().any(|known| known == problem);
            for problem in latest.problems().filter(|problem| !is_in(published, *problem)) {
                tracing::warn!("{problem}");
            }
            for problem in published.problems().filter(|problem| !is_in(&latest, *problem)) {
                tracing::info!("solved: {problem}");
            }
            let has_changed = *published != latest;
            *published = latest;
            has_changed
        });
    }
}

/// Returns whether a device of this machine has the address, or true if the devices cannot be read.
fn is_assigned(address: IpAddr) -> bool {
    let Ok(assigned) = local_address::all() else { return true };
    assigned.contains(&address)
}

fn missing_address(configured: IpAddr) -> String {
    format!(
        "no device of this machine has the address {configured}, which --data-path-addr or --advertise-addr set: overlay \
         networks do not work on this node; assign the address again, or leave the swarm and join it again"
    )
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

    #[async_trait::async_trait]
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
    async fn a_configured_address_without_a_device_is_kept_with_a_warning() {
        let unassigned: IpAddr = "192.0.2.77".parse().unwrap();
        let (sender, published) = watch::channel(TunnelAddress::default());
        let monitor = TunnelAddressMonitor::new(Some(unassigned), Arc::new(SmallMtu), sender);
        assert_eq!(monitor.determine("127.0.0.1:2377").await.unwrap(), unassigned);
        let problem = published.borrow().problems().next().unwrap().clone();
        assert!(problem.contains("192.0.2.77") && problem.contains("--advertise-addr"), "{problem}");
        assert_eq!(published.borrow().problems().count(), 2, "and the MTU is too small");
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_address_is_noticed() {
        let (sender, published) = watch::channel(TunnelAddress::default());
        let monitor = TunnelAddressMonitor::new(None, Arc::new(SmallMtu), sender);
        let local = monitor.determine("127.0.0.1:2377").await.unwrap();
        assert_eq!(published.borrow().local, Some(local));
        let before: IpAddr = "127.9.9.9".parse().unwrap();
        let Err(changed) = monitor.until_changed("127.0.0.1:2377", before).await;
        assert!(matches!(changed, Error::Changed { from, to } if from == before && to == local), "{changed}");
    }
}
