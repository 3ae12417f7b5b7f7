//! The gateway: a NAT bridge in the host's namespace, with a port for each sandbox that has outbound access.
//!
//! Tasks cannot reach each other through it: its ports are isolated, and the host forwards neither between them nor any
//! packet inwards that does not belong to a connection from inside.
//!
//! The IP address of a sandbox is encoded in the MAC address of its bridge port, which the kernel sets in the moment in
//! which it creates the port. So the addresses in use need no file and survive any crash.
//!
//! Other packet filters of the host may drop these packets in their forward chain, and this table cannot accept them
//! again: see `forwarding`.

pub mod ipv6;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ethernet::{Mac, mac_for};
use ipnet::{IpNet, Ipv4Net};

use super::metadata;
use crate::error::Error;
use crate::family::Family;
use crate::kernel::nft::OwnedTable;
use crate::kernel::state::{BridgePort, Link, LinkKind, LinkRef, NetnsState};
use crate::key::{Netns, SandboxKey};
use crate::name;

pub const TABLE: OwnedTable = OwnedTable { family: "ip", name: "swarmd_gateway" };

#[derive(Debug, Clone, Copy)]
pub struct Gateway<'a> {
    pub bridge: &'a str,
    pub subnet: Ipv4Net,
    /// The addresses of the metadata services.
    pub metadata: &'a [IpAddr],
}

impl Gateway<'_> {
    /// The address of the bridge: the first one of the subnet.
    pub fn address(&self) -> Ipv4Addr {
        self.subnet.hosts().next().unwrap_or(self.subnet.addr())
    }

    /// The lowest free address.
    pub fn free_address(&self, taken: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
        self.subnet.hosts().skip(1).find(|address| !taken.contains(address))
    }

    /// The bridge and its nftables table, without the ports of sandboxes.
    pub fn wanted(&self) -> NetnsState {
        let address = Ipv4Net::new_assert(self.address(), self.subnet.prefix_len());
        let bridge = Link {
            mac: Some(mac_for(self.address())),
            no_ipv6_autoconf: true,
            up: true,
            addresses: BTreeSet::from([IpNet::V4(address)]),
            ..Link::new(LinkKind::Bridge)
        };
        NetnsState {
            links: [(self.bridge.to_owned(), bridge)].into(),
            rules: Some(TABLE.with_chains(self.chains())),
            ..NetnsState::default()
        }
    }

    /// The bridge port of a sandbox.
    pub fn port(&self, sandbox: &SandboxKey, address: Ipv4Addr, interface: String) -> Link {
        let peer = LinkRef { netns: Netns::Sandbox(sandbox.clone()), name: interface };
        Link {
            mac: Some(port_mac(address)),
            alias: Some(sandbox.to_string()),
            master: Some(self.bridge.to_owned()),
            bridge_port: Some(BridgePort { isolated: true, ..BridgePort::KERNEL_DEFAULT }),
            no_ipv6_autoconf: true,
            up: true,
            ..Link::new(LinkKind::Veth(Some(peer)))
        }
    }

    /// The chains of the nftables table, with `MARK` for its comment.
    pub fn chains(&self) -> String {
        let Self { bridge, subnet, metadata } = self;
        format!(
            r#"    chain forward {{
        type filter hook forward priority filter; policy accept;
        iifname "{bridge}" oifname "{bridge}" drop comment "MARK"
        iifname "{bridge}" ip saddr != {subnet} drop
        ct state invalid,new,untracked oifname "{bridge}" drop
        {metadata}
    }}
    chain postrouting {{
        type nat hook postrouting priority srcnat; policy accept;
        ip saddr {subnet} oifname != "{bridge}" masquerade
    }}
"#,
            subnet = subnet.trunc(),
            metadata = metadata::rules(bridge, Family::V4, metadata).join("\n")
        )
    }
}

/// Recognises the gateway among the driver's bridges on the host: only its MAC address begins with `02:42`.
pub fn is_bridge(link: &Link) -> bool {
    link.kind == LinkKind::Bridge && matches!(link.mac, Some(Mac([0x02, 0x42, ..])))
}

/// The MAC address of a sandbox's bridge port: `02:43:` and the octets of the sandbox's IP address.
fn port_mac(address: Ipv4Addr) -> Mac {
    let [a, b, c, d] = address.octets();
    Mac([0x02, 0x43, a, b, c, d])
}

/// The IP address that is encoded in the MAC address of a port.
fn address_of_port(mac: Mac) -> Option<Ipv4Addr> {
    match mac.0 {
        [0x02, 0x43, a, b, c, d] => Some(Ipv4Addr::new(a, b, c, d)),
        _ => None,
    }
}

/// The IP address of the sandbox behind a port.
pub fn sandbox_address(port: &Link) -> Option<Ipv4Addr> {
    address_of_port(port.mac?)
}

/// The IP addresses of the host's gateway ports, by the name of the port.
pub fn addresses_in_use(host: &NetnsState) -> BTreeMap<String, Ipv4Addr> {
    let ports = host.links.iter();
    ports.filter_map(|(name, link)| Some((name.clone(), sandbox_address(link)?))).collect()
}

pub fn validate(bridge: &str) -> Result<(), Error> {
    if name::is_device(bridge) {
        return Ok(());
    }
    let allowed = "a device name of 1 to 15 bytes is allowed";
    Err(Error::Invalid { field: "gateway bridge", value: bridge.to_owned(), allowed })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gateway(subnet: &str) -> Gateway<'static> {
        Gateway { bridge: "gw", subnet: subnet.parse().unwrap(), metadata: &[] }
    }

    #[test]
    fn free_addresses_are_assigned_once_until_the_subnet_is_full() {
        let gateway = gateway("172.18.0.0/29");
        let mut taken = BTreeSet::new();
        while let Some(address) = gateway.free_address(&taken) {
            assert!(taken.insert(address), "{address} twice");
        }
        assert_eq!(taken.len(), 5, "eight less those of the network, the broadcast and the bridge");
        assert!(!taken.contains(&gateway.address()));
    }

    #[test]
    fn the_mac_of_a_port_encodes_its_ip_address() {
        let address = Ipv4Addr::new(172, 18, 3, 4);
        assert_eq!(address_of_port(port_mac(address)), Some(address));
        assert_eq!(address_of_port(mac_for(address)), None);
    }

    #[test]
    fn rules_of_another_subnet_are_not_current() {
        let (one, other) = (gateway("172.18.0.0/16"), gateway("172.19.0.0/16"));
        let listing = TABLE.with_chains(one.chains()).creation();
        assert!(TABLE.is_current(&one.chains(), &listing, None));
        assert!(!TABLE.is_current(&other.chains(), &listing, None));
    }
}
