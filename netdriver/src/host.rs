//! Reads the host's own networking: its routes, and the device below the VXLAN tunnels.

pub(crate) mod addresses;
pub(crate) mod encryption_support;
pub(super) mod filters;
pub(crate) mod monitor;
pub(crate) mod mtu;
pub(crate) mod offloads;
mod route_changes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use crate::config::Config;
use crate::driver::gateway_subnet::OtherNetwork;
use crate::error::Error;
use crate::kernel::route::{self, Route};
use crate::kernel::{address, link, netns, sysctl};
use crate::key::Netns;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use mtu::HostMtus;

/// Reads the host's own addresses, routes and MTUs.
#[derive(Debug)]
pub struct Host {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) mtus: parking_lot::Mutex<HostMtus>,
    /// The destinations last seen on the driver's own devices, by index. A device that still has them is not read again.
    pub(crate) bridge_routes: parking_lot::Mutex<BTreeMap<u32, Vec<IpNet>>>,
}

impl Host {
    /// The subnets of the bridges of local networks.
    pub async fn bridge_subnets(&self) -> Result<BTreeSet<IpNet>, Error> {
        Ok(self.split_off_bridges(self.routes_beside_gateway().await?).await?.0)
    }

    /// Returns the destinations on the driver's own devices, and the others. One whose device has gone meanwhile is in neither.
    pub(crate) async fn split_off_bridges(
        &self,
        routes: Vec<Route>,
    ) -> Result<(BTreeSet<IpNet>, BTreeSet<IpNet>), Error> {
        let (mut bridges, mut others, mut handles) =
            (BTreeMap::new(), BTreeSet::new(), self.namespaces.handles().await);
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Default::default()) };
        let mut by_device = BTreeMap::<_, Vec<IpNet>>::new();
        for route in routes {
            by_device.entry(route.index.filter(|_| route.via.is_none())).or_default().push(route.destination);
        }
        for (index, destinations) in by_device {
            let Some(index) = index else {
                others.extend(destinations);
                continue;
            };
            if self.bridge_routes.lock().get(&index) != Some(&destinations) {
                let link = host.link_at(index).await.map_err(Error::read("the host's devices"))?;
                let Some(link) = link else { continue };
                if !link.is_ours {
                    others.extend(destinations);
                    continue;
                }
            }
            bridges.insert(index, destinations);
        }
        let subnets = bridges.values().flatten().copied().collect();
        *self.bridge_routes.lock() = bridges;
        Ok((subnets, others))
    }

    /// The networks that the host reaches without the NAT bridge.
    pub(crate) async fn other_networks(&self) -> Result<Vec<OtherNetwork>, Error> {
        Ok(other_networks(&self.routes_beside_gateway().await?))
    }

    pub(crate) async fn routes_beside_gateway(&self) -> Result<Vec<Route>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let failed = |cause| Error::Read { what: "the host's routes".to_owned(), cause };
        let bridge = host.link(&self.config.gateway_bridge).await.map_err(failed)?;
        let bridge = bridge.filter(|link| link.is_ours).map(|link| link.index);
        let replies = host.netlink.dump(route::dump()).await.map_err(failed)?;
        let routes = replies.iter().filter_map(route::parse).filter(Route::is_specific);
        Ok(routes.filter(|route| route.index.is_none() || route.index != bridge).collect())
    }

    /// Makes room in the machine's neighbour tables for the connections of many tasks. Returns the commands for limits
    /// that this process may not raise.
    pub async fn raise_neighbour_limits(&self) -> Result<Vec<String>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let raised = netns::run_in(host.file.as_ref(), sysctl::raise_neighbour_limits).await;
        raised.map_err(|cause| Error::file("open namespace", handles.path(&Netns::Host), cause))
    }

    /// The host's device that has the address `local`, and its MTU, or the configured one if that is less.
    pub async fn underlay(&self, local: IpAddr) -> Result<(String, u32), Error> {
        self.underlay_in(&mut self.namespaces.handles().await, local).await
    }

    pub(crate) async fn underlay_in(
        &self,
        handles: &mut NetnsHandles<'_>,
        local: IpAddr,
    ) -> Result<(String, u32), Error> {
        let device = device_with(handles, local).await?;
        let mtu = device.link.mtu.ok_or(Error::NoUnderlay { local })?;
        Ok((device.name, self.config.mtu.map_or(mtu, |configured| configured.min(mtu))))
    }
}

pub(crate) fn other_networks(routes: &[Route]) -> Vec<OtherNetwork> {
    let other = |route: &Route| match route.destination {
        IpNet::V4(net) => Some(OtherNetwork { net, is_direct: route.via.is_none() && route.index.is_some() }),
        IpNet::V6(_) => None,
    };
    routes.iter().filter_map(other).collect()
}

/// The host's device that has the address `local`, and its MTU.
async fn device_with(handles: &mut NetnsHandles<'_>, local: IpAddr) -> Result<link::ParsedLink, Error> {
    let not_found = || Error::NoUnderlay { local };
    let host = handles.open(&Netns::Host).await?.ok_or_else(not_found)?;
    let failed = |cause| Error::Read { what: "the host's addresses".to_owned(), cause };
    let addresses = host.netlink.dump(address::dump()).await.map_err(failed)?;
    let mut addresses = addresses.iter().filter_map(address::parse);
    let (index, _) = addresses.find(|(_, net)| net.addr() == local).ok_or_else(not_found)?;
    let replies = host.netlink.get(link::get_index(index)).await.map_err(failed)?;
    replies.iter().find_map(link::parse).ok_or_else(not_found)
}
