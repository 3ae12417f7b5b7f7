//! The contents of the host's table `inet swarmd_bridges`, which filters and translates the packets of all bridges. Pure.
//!
//! The rules never change. Bridges and published ports are elements of sets, so a packet costs the same with any number
//! of them, and a sandbox without ports changes nothing here.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::desired::{GatewayMode, LocalAttachment, LocalDriver, LocalNetwork, Port, Transport};
use crate::family::Family;
use crate::kernel::address::octets;
use crate::kernel::conntrack::Connection;
use crate::kernel::nf_tables::{Elements, Value};
use crate::kernel::nft::OwnedTable;
use crate::ports::host_table::{backend_value, port_key};
use crate::set_table::SetTable;

pub const TABLE: SetTable =
    SetTable { table: OwnedTable { family: "inet", name: "swarmd_bridges" }, chains: CHAINS, sets: &SETS };

const BRIDGES: &str = "bridges";
const INTERNAL: &str = "internal";
const MASQUERADED: &str = "masqueraded";
const WITHOUT_ICC: &str = "without_icc";
/// Each bridge paired with itself, since a rule cannot compare two devices.
const SAME_BRIDGE: &str = "same_bridge";
/// The maps of the ports on all addresses, and of those on one address.
const PORTS: [&str; 2] = ["ip_ports", "ip6_ports"];
const ADDRESS_PORTS: [&str; 2] = ["ip_address_ports", "ip6_address_ports"];
/// The keys of those maps, since a rule cannot use a map as a set before Linux 6.5.
const PORT_KEYS: [&str; 2] = ["ip_port_keys", "ip6_port_keys"];
const ADDRESS_PORT_KEYS: [&str; 2] = ["ip_address_port_keys", "ip6_address_port_keys"];
/// The bridges in these gateway modes, for IPv4 and for IPv6.
const ROUTED: [&str; 2] = ["ip_routed", "ip6_routed"];
const UNPROTECTED: [&str; 2] = ["ip_unprotected", "ip6_unprotected"];
/// The ports at which sandboxes on routed bridges are reached by their own addresses.
const OPEN_PORTS: [&str; 2] = ["ip_open_ports", "ip6_open_ports"];
const SETS: [&str; 19] = [
    BRIDGES,
    INTERNAL,
    MASQUERADED,
    WITHOUT_ICC,
    SAME_BRIDGE,
    PORTS[0],
    PORTS[1],
    ADDRESS_PORTS[0],
    ADDRESS_PORTS[1],
    PORT_KEYS[0],
    PORT_KEYS[1],
    ADDRESS_PORT_KEYS[0],
    ADDRESS_PORT_KEYS[1],
    ROUTED[0],
    ROUTED[1],
    UNPROTECTED[0],
    UNPROTECTED[1],
    OPEN_PORTS[0],
    OPEN_PORTS[1],
];

/// A connection from another machine passes the host's `input` chains first, and `admission` sends it on. The number is
/// the driver's device group. Connections that `published` does not translate reach the port's socket, which relays them.
///
/// In `postrouting`, a client on a bridge gets the host's address, so that the replies pass the host again. A packet that
/// br_netfilter has translated and bridged has no input device there.
const CHAINS: &str = r#"    set bridges { type ifname; }
    set internal { type ifname; }
    set masqueraded { type ifname; }
    set without_icc { type ifname; }
    set same_bridge { type ifname . ifname; }
    set ip_routed { type ifname; }
    set ip6_routed { type ifname; }
    set ip_unprotected { type ifname; }
    set ip6_unprotected { type ifname; }
    set ip_open_ports { type inet_proto . inet_service . ipv4_addr; }
    set ip6_open_ports { type inet_proto . inet_service . ipv6_addr; }
    set ip_port_keys { type inet_proto . inet_service; }
    set ip6_port_keys { type inet_proto . inet_service; }
    set ip_address_port_keys { type inet_proto . inet_service . ipv4_addr; }
    set ip6_address_port_keys { type inet_proto . inet_service . ipv6_addr; }
    map ip_ports { type inet_proto . inet_service : ipv4_addr . inet_service; }
    map ip6_ports { type inet_proto . inet_service : ipv6_addr . inet_service; }
    map ip_address_ports { type inet_proto . inet_service . ipv4_addr : ipv4_addr . inet_service; }
    map ip6_address_ports { type inet_proto . inet_service . ipv6_addr : ipv6_addr . inet_service; }
    chain guard {
        type filter hook prerouting priority raw; policy accept;
        ip daddr 127.0.0.0/8 iifname @bridges drop comment "MARK"
        ip saddr 127.0.0.0/8 iifname @bridges drop comment "MARK"
    }
    chain published {
        ip6 daddr ::1 return comment "MARK"
        ip6 saddr fe80::/10 return comment "MARK"
        meta l4proto { tcp, udp, sctp } dnat ip to meta l4proto . th dport . ip daddr map @ip_address_ports comment "MARK"
        meta l4proto { tcp, udp, sctp } dnat ip6 to meta l4proto . th dport . ip6 daddr map @ip6_address_ports comment "MARK"
        meta nfproto ipv4 meta l4proto { tcp, udp, sctp } dnat ip to meta l4proto . th dport map @ip_ports comment "MARK"
        meta nfproto ipv6 meta l4proto { tcp, udp, sctp } dnat ip6 to meta l4proto . th dport map @ip6_ports comment "MARK"
    }
    chain prerouting {
        type nat hook prerouting priority -100; policy accept;
        ip daddr 127.0.0.0/8 return comment "MARK"
        iif != "lo" iifgroup != 0x7377726d return comment "MARK"
        iifname != @without_icc fib daddr type local jump published comment "MARK"
    }
    chain from_outside {
        ip6 saddr fe80::/10 return comment "MARK"
        meta l4proto . th dport . ip daddr @ip_address_port_keys meta priority set 7377:7270 comment "MARK"
        meta l4proto . th dport . ip6 daddr @ip6_address_port_keys meta priority set 7377:7270 comment "MARK"
        meta nfproto ipv4 meta l4proto . th dport @ip_port_keys meta priority set 7377:7270 comment "MARK"
        meta nfproto ipv6 meta l4proto . th dport @ip6_port_keys meta priority set 7377:7270 comment "MARK"
    }
    chain input {
        type filter hook input priority 999; policy accept;
        ct state new,invalid iif != "lo" iifgroup != 0x7377726d fib daddr type local goto from_outside comment "MARK"
    }
    chain output {
        type nat hook output priority -100; policy accept;
        fib daddr type local jump published comment "MARK"
    }
    chain forward {
        type filter hook forward priority filter; policy accept;
        iifname . oifname @same_bridge iifname != @without_icc accept comment "MARK"
        iifname @internal drop comment "MARK"
        oifname @internal drop comment "MARK"
        oifname != @bridges accept comment "MARK"
        ct state established,related accept comment "MARK"
        ct status dnat accept comment "MARK"
        iifname . oifname @same_bridge drop comment "MARK"
        meta nfproto ipv4 oifname @ip_unprotected accept comment "MARK"
        meta nfproto ipv6 oifname @ip6_unprotected accept comment "MARK"
        meta nfproto ipv4 meta l4proto icmp oifname @ip_routed accept comment "MARK"
        meta nfproto ipv6 meta l4proto ipv6-icmp oifname @ip6_routed accept comment "MARK"
        meta l4proto { tcp, udp, sctp } meta l4proto . th dport . ip daddr @ip_open_ports accept comment "MARK"
        meta l4proto { tcp, udp, sctp } meta l4proto . th dport . ip6 daddr @ip6_open_ports accept comment "MARK"
        drop comment "MARK"
    }
    chain postrouting {
        type nat hook postrouting priority 100; policy accept;
        meta nfproto ipv4 iifname @ip_routed oifname != @bridges accept comment "MARK"
        meta nfproto ipv6 iifname @ip6_routed oifname != @bridges accept comment "MARK"
        iifname @masqueraded oifname != @bridges masquerade comment "MARK"
        oifname != @bridges accept comment "MARK"
        ip saddr 127.0.0.0/8 masquerade comment "MARK"
        ct status dnat iifname @bridges masquerade comment "MARK"
        ct status dnat iif 0 fib saddr type != local masquerade comment "MARK"
    }
"#;

pub fn add_bridge(elements: &mut Elements, network: &LocalNetwork) {
    let LocalDriver::Bridge { device, masquerade, icc, modes } = &network.driver else { return };
    let mut name = device.as_bytes().to_vec();
    name.resize(crate::name::DEVICE_NAME_MAX + 1, 0);
    let sets =
        [(BRIDGES, true), (INTERNAL, network.internal), (MASQUERADED, *masquerade), (WITHOUT_ICC, !icc)];
    let sets = sets.into_iter().filter(|(_, is_member)| *is_member);
    elements.extend(sets.map(|(set, _)| ((set, name.clone()), Value::None)));
    elements.insert((SAME_BRIDGE, name.repeat(2)), Value::None);

    for (index, mode) in [modes.ipv4, modes.ipv6].into_iter().enumerate() {
        let set = match mode {
            GatewayMode::Nat => continue,
            GatewayMode::NatUnprotected => UNPROTECTED[index],
            GatewayMode::Routed => ROUTED[index],
        };
        elements.insert((set, name.clone()), Value::None);
    }
}

/// Adds the open ports, and the host's ports whose two ends are of one address family.
pub fn add_ports(elements: &mut Elements, attachment: &LocalAttachment) {
    for (transport, address) in &attachment.open_ports {
        let key = [key(*transport, address.port()), octets(&address.ip())].concat();
        elements.insert((OPEN_PORTS[usize::from(address.is_ipv6())], key), Value::None);
    }

    for port in &attachment.ports {
        let family = Family::of(&port.host_address);
        let Some(target) = attachment.target(port).filter(|to| Family::of(&to.ip()) == family) else {
            continue;
        };
        let (key, index) = (key(port.protocol, port.host_port), usize::from(family == Family::V6));
        let (map, keys, key) = if port.host_address.is_unspecified() {
            (PORTS[index], PORT_KEYS[index], key)
        } else {
            (ADDRESS_PORTS[index], ADDRESS_PORT_KEYS[index], [key, octets(&port.host_address)].concat())
        };
        elements.insert((keys, key.clone()), Value::None);
        elements.insert((map, key), backend_value(&target));
    }
}

pub fn has_ports(elements: &Elements, family: Family) -> bool {
    let index = usize::from(family == Family::V6);
    elements.keys().any(|(set, _)| [PORT_KEYS[index], ADDRESS_PORT_KEYS[index]].contains(set))
}

fn key(transport: Transport, number: u16) -> Vec<u8> {
    port_key(Port { number, transport })
}

/// The UDP flows that a change of the ports leaves with an old translation, for as long as their clients keep sending.
#[derive(Debug, Default)]
pub struct StaleFlows {
    opened: BTreeSet<Vec<u8>>,
    /// The ports with the targets that they had.
    closed: BTreeSet<(Vec<u8>, Vec<u8>)>,
}

impl StaleFlows {
    /// None if no flow can be stale, so that they need not be read.
    pub fn after_change(before: &Elements, now: &Elements) -> Option<Self> {
        let opened = udp_ports_only_in(now, before).map(|(port, _)| port).collect();
        let stale = Self { opened, closed: udp_ports_only_in(before, now).collect() };
        (!stale.opened.is_empty() || !stale.closed.is_empty()).then_some(stale)
    }

    pub fn contains(&self, Connection { protocol, original, reply }: &Connection) -> bool {
        let port = key(Transport::Udp, original.destination.port());
        match original.destination == reply.source {
            _ if *protocol != Transport::Udp.number() => false,
            true => original.source == reply.destination && self.opened.contains(&port),
            false => self.is_closed(port, reply.source),
        }
    }

    fn is_closed(&self, port: Vec<u8>, target: SocketAddr) -> bool {
        matches!(backend_value(&target), Value::Data(target) if self.closed.contains(&(port, target.clone())))
    }
}

fn udp_ports_only_in<'a>(
    one: &'a Elements,
    other: &'a Elements,
) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + 'a {
    let length = key(Transport::Udp, 0).len();
    one.iter().filter(|(place, value)| other.get(place) != Some(value)).filter_map(
        move |((_, key), value)| {
            let Value::Data(target) = value else { return None };
            let port = key.get(..length).filter(|port| port.starts_with(&[Transport::Udp.number()]))?;
            Some((port.to_vec(), target.clone()))
        },
    )
}
