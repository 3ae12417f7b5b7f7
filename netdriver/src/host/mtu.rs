//! Determines the MTU of the interfaces over which sandboxes reach other machines through the host.
//!
//! A link may drop a packet that is too large without a word, so a sandbox must not send or ask for larger packets than
//! the host does. The MTUs are read when the driver opens and whenever the caller sees a change, not for each sandbox.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::family::Family;
use crate::host::Host;
use crate::kernel::route::{self, Route};
use crate::key::Netns;

/// Larger packets rarely get beyond the local network, so only the operator's setting exceeds this.
const ETHERNET_MTU: u32 = 1500;
/// The MTUs of the host's own devices that have a route.
#[derive(Debug, Default)]
pub struct HostMtus {
    by_index: BTreeMap<u32, u32>,
    /// The devices that have a default route.
    uplinks: BTreeSet<u32>,
    /// The families that have one.
    families: BTreeSet<Family>,
}

impl HostMtus {
    /// The smallest MTU of the uplinks, or of all devices if the host has no default route.
    fn egress(&self) -> u32 {
        let counts = |index: &u32| self.uplinks.is_empty() || self.uplinks.contains(index);
        let mtus = self.by_index.iter().filter(|(index, _)| counts(index));
        mtus.map(|(_, mtu)| *mtu).fold(ETHERNET_MTU, u32::min)
    }

    /// Devices that come and go matter only if they change the egress: no tunnel uses them yet, or any more.
    fn differs_from(&self, before: &Self) -> bool {
        let has_changed = |(index, mtu)| before.by_index.get(index).is_some_and(|known| known != mtu);
        self.egress() != before.egress()
            || self.families != before.families
            || self.by_index.iter().any(has_changed)
    }
}

impl Host {
    /// Reads the MTUs of the host's devices again. Returns whether one or a default route has changed, so that the next
    /// [`ensure`](crate::Netdriver::ensure) of the whole node changes the interfaces of networks and sandboxes.
    pub async fn refresh_mtus(&self) -> Result<bool, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(false) };
        let routes = host.netlink.dump(route::dump()).await.map_err(Error::read("the host's routes"))?;
        let routes: Vec<Route> = routes.iter().filter_map(route::parse).collect();
        let defaults = routes.iter().filter(|route| route.destination.prefix_len() == 0);
        let mut mtus = HostMtus {
            families: defaults.clone().map(|route| Family::of(&route.destination.addr())).collect(),
            uplinks: defaults.filter_map(|route| route.index).collect(),
            ..HostMtus::default()
        };
        let specific = routes.iter().filter(|route| route.is_specific()).filter_map(|route| route.index);
        let devices: BTreeSet<u32> = specific.chain(mtus.uplinks.iter().copied()).collect();
        for index in devices {
            let device = host.link_at(index).await.map_err(Error::read("the host's devices"))?;
            let mtu = device.filter(|device| !device.is_ours).and_then(|device| device.link.mtu);
            mtus.by_index.extend(mtu.map(|mtu| (index, mtu)));
        }
        let mut known = self.mtus.lock();
        let has_changed = mtus.differs_from(&known);
        *known = mtus;
        Ok(has_changed)
    }

    pub(crate) fn has_default_route(&self, family: Family) -> bool {
        self.mtus.lock().families.contains(&family)
    }

    /// The MTU of egress interfaces, of links for published ports, and of bridges without one of their own.
    pub(crate) fn host_mtu(&self) -> u32 {
        self.config.mtu.unwrap_or_else(|| self.mtus.lock().egress())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(mtus: &[u32], uplinks: &[u32]) -> HostMtus {
        HostMtus {
            by_index: (1..).zip(mtus.iter().copied()).collect(),
            uplinks: uplinks.iter().copied().collect(),
            families: Default::default(),
        }
    }

    #[test]
    fn the_egress_has_the_mtu_of_the_smallest_uplink() {
        assert_eq!(host(&[1400, 1280], &[1]).egress(), 1400);
        assert_eq!(host(&[1500, 1492], &[1, 2]).egress(), 1492);
        assert_eq!(host(&[1500, 1400], &[]).egress(), 1400);
        assert_eq!([host(&[9001], &[1]).egress(), host(&[], &[]).egress()], [1500; 2]);
    }

    #[test]
    fn a_new_device_is_a_change_only_if_it_becomes_the_uplink() {
        let before = host(&[1500, 9000], &[1]);
        assert!(!host(&[1500, 9000, 1420], &[1]).differs_from(&before));
        assert!(host(&[1500, 9000, 1420], &[3]).differs_from(&before));
        assert!(host(&[1500, 8000], &[1]).differs_from(&before), "tunnels may use the second device");
    }
}
