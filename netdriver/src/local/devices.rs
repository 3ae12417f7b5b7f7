//! The device that a local network has in the host's namespace: a bridge, or the parent of macvlan or ipvlan devices. Pure.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use ipnet::{IpNet, Ipv6Net};

use crate::desired::{LocalDriver, LocalNetwork};
use crate::error::Error;
use crate::family::MIN_IPV6_MTU;
use crate::kernel::state::{DUMMY, Link, LinkKind, Stacked, StackedKind, VLAN};
use crate::kernel::sysctl::DeviceSysctl;
use crate::name;

/// The host solicits neighbours for forwarded packets only from a link-local address.
const BRIDGE_LINK_LOCAL: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1), 64);
const BRIDGE_SYSCTLS: &[DeviceSysctl] = &[
    // The host's clients of a port on 127.0.0.1 need this. The table drops what sandboxes send to such addresses.
    DeviceSysctl::new("ipv4", "route_localnet", "1"),
    DeviceSysctl::new("ipv6", "accept_ra", "0"),
    DeviceSysctl::new("ipv6", "disable_ipv6", "0"),
];

impl LocalNetwork {
    pub(crate) fn bridge(&self) -> Option<&str> {
        if let LocalDriver::Bridge { device, .. } = &self.driver { Some(device) } else { None }
    }

    /// The name of the host's device that the interfaces of sandboxes depend on.
    pub(crate) fn device(&self) -> Option<String> {
        match &self.driver {
            LocalDriver::Bridge { device, .. } => Some(device.clone()),
            LocalDriver::Macvlan { parent, .. } | LocalDriver::Ipvlan { parent, .. } => {
                Some(if parent.is_empty() { name::dummy_parent(&self.id) } else { parent.clone() })
            }
            LocalDriver::Remote => None,
        }
    }

    /// The state of [`device`](Self::device); none if the driver does not create it.
    pub(crate) fn wanted_device(&self, host_mtu: u32) -> Option<Link> {
        let kind = match &self.driver {
            LocalDriver::Bridge { .. } => return Some(self.wanted_bridge(host_mtu)),
            LocalDriver::Macvlan { parent, .. } | LocalDriver::Ipvlan { parent, .. } => parent_kind(parent)?,
            LocalDriver::Remote => return None,
        };
        Some(Link { no_ipv6_autoconf: true, up: true, ..Link::new(kind) })
    }

    fn wanted_bridge(&self, host_mtu: u32) -> Link {
        let gateways = self.subnets.iter().filter_map(|of| IpNet::new(of.gateway, of.net.prefix_len()).ok());
        let mut addresses: BTreeSet<IpNet> = gateways.collect();
        addresses.extend(self.has_ipv6().then_some(IpNet::V6(BRIDGE_LINK_LOCAL)));
        Link {
            // Otherwise the bridge takes the lowest address of its ports, which changes with the sandboxes.
            mac: Some(name::bridge_mac(&self.id)),
            mtu: self.device_mtu(host_mtu),
            no_ipv6_autoconf: true,
            up: true,
            addresses,
            sysctls: BRIDGE_SYSCTLS,
            ..Link::new(LinkKind::Bridge)
        }
    }

    /// A bridge follows the host, unless the network has an MTU of its own. Other devices follow their parent.
    pub(crate) fn device_mtu(&self, host_mtu: u32) -> Option<u32> {
        let of_bridge = if self.has_ipv6() { host_mtu.max(MIN_IPV6_MTU) } else { host_mtu };
        self.mtu.map(u32::from).or_else(|| self.bridge().map(|_| of_bridge))
    }

    pub(crate) fn has_ipv6(&self) -> bool {
        self.subnets.iter().any(|subnet| subnet.gateway.is_ipv6())
    }

    pub(crate) fn validate(&self, gateway_bridge: &str) -> Result<(), Error> {
        let Some(device) = self.device() else { return Ok(()) };
        let allowed = if !name::is_device(&device) || !name::is_key(&device) {
            "1 to 15 characters of a-z A-Z 0-9 . _ - are allowed"
        } else if device == gateway_bridge || name::is_inbound_link(&device) || name::is_gateway_port(&device)
        {
            "the swarm needs this name; choose another one"
        } else {
            return Ok(());
        };
        Err(Error::Invalid { field: "device", value: device, allowed })
    }
}

fn parent_kind(parent: &str) -> Option<LinkKind> {
    if parent.is_empty() {
        return Some(LinkKind::Other(DUMMY.to_owned()));
    }
    let (parent, id) = parent.rsplit_once('.')?;
    let id = id.parse().ok().filter(|id| (1..=4094).contains(id))?;
    Some(LinkKind::Stacked(Stacked { parent: parent.to_owned(), kind: StackedKind::Vlan(id) }))
}

/// Returns whether a device of the host that the driver has created is of a kind that local networks have.
pub fn is_of_network(kind: &LinkKind) -> bool {
    match kind {
        LinkKind::Bridge => true,
        LinkKind::Other(kind) => [DUMMY, VLAN, "macvlan"].contains(&kind.as_str()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_parent_with_a_vlan_id_is_created() {
        let vlan = Stacked { parent: "bond0.5".to_owned(), kind: StackedKind::Vlan(10) };
        assert_eq!(parent_kind("bond0.5.10"), Some(LinkKind::Stacked(vlan)));
        for existing in ["eth0", "eth0.", "eth0.0", "eth0.4095", "my.lan"] {
            assert_eq!(parent_kind(existing), None, "{existing}");
        }
    }
}
