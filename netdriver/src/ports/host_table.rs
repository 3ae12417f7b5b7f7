//! The contents of the host's tables `ip swarmd_ports` and `ip6 swarmd_ports`. Pure.
//!
//! The first packet of a connection is not translated on arrival, so that it passes the `input` chains of the host's
//! firewall. `resend` then takes it to the `output` hook, where the connections of the host's own programs start too.
//! Both are translated there.
//!
//! Maps lead from a port to its chains. A chain is named after a hash of its rules, so all ports with the same number of
//! backends and the same restrictions share their chains, and a change of the backends changes only elements.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::served::ServedPorts;
use super::{links, resend};
use crate::desired::Transport::{self, Sctp, Tcp, Udp};
use crate::desired::{Frontend, Port};
use crate::driver::gateway;
use crate::family::Family;
use crate::kernel::address::octets;
use crate::kernel::nf_tables::{Elements, Value};
use crate::kernel::nft::Chain;
use crate::name;

/// The set of all ports.
const PORTS: &str = "ports";
/// Maps from ports to the chains that drop forbidden clients, that copy a first packet, and that choose a backend.
const GUARDS: &str = "guards";
const ADMISSIONS: &str = "admissions";
const TRANSLATIONS: &str = "translations";
pub const SETS: [&str; 7] =
    [PORTS, GUARDS, ADMISSIONS, TRANSLATIONS, backends_map(Tcp), backends_map(Udp), backends_map(Sctp)];
/// The backend maps of releases up to 0.3, whose key type nft 1.0.2 refuses.
pub const RETIRED_SETS: [&str; 3] = ["tcp_backends", "udp_backends", "sctp_backends"];

/// The field that holds a backend's number for the lookup, because nft 1.0.2 cannot concatenate `numgen`.
/// The veth pair that leads to the task resets it.
const NUMBER: &str = "meta priority";
const PORT: &str = "meta l4proto . th dport";
const AFTER_CONNTRACK: &str = "filter hook prerouting priority -199";
/// The frontends of a port number their backends in blocks of this size. A change to one frontend's backends therefore
/// does not renumber the next frontend's, which could send a packet to the wrong service.
const FRONTEND_NUMBERS: u32 = 1 << 16;

/// The chains of a table, and the elements for some of its ports.
#[derive(Debug, Default)]
pub struct Contents {
    pub chains: BTreeMap<String, Chain>,
    pub elements: Elements,
}

/// The declarations of the sets, as `nft` reads them.
pub fn set_declarations(family: Family) -> String {
    let key = "type inet_proto . inet_service";
    let maps = [GUARDS, ADMISSIONS, TRANSLATIONS].map(|map| format!("map {map} {{ {key} : verdict; }}\n"));
    let backends = [Tcp, Udp, Sctp].map(|transport| {
        let (map, protocol, ip) = (backends_map(transport), transport.name(), family.name());
        format!("map {map} {{ typeof {protocol} dport . {NUMBER} : {ip} daddr . {protocol} dport; }}\n")
    });
    format!("set {PORTS} {{ {key}; }}\n{}{}", maps.concat(), backends.concat())
}

/// The map from a port and a number to a backend. nft 1.0 cannot add a rule for an existing map whose values have ports of
/// any protocol, so each protocol has its own.
const fn backends_map(transport: Transport) -> &'static str {
    match transport {
        Tcp => "tcp_targets",
        Udp => "udp_targets",
        Sctp => "sctp_targets",
    }
}

pub fn contents(family: Family, served: &ServedPorts, ports: &BTreeSet<Port>) -> Contents {
    let mut contents = Contents::default();
    let chains = incoming_chains(family).into_iter().chain(translating_chains(family, served));
    for (name, hook, rules) in chains {
        contents.add_fixed_chain(name, hook, rules);
    }
    for port in ports {
        contents.add_port(family, served, *port);
    }
    contents
}

type FixedChain = (&'static str, Option<&'static str>, Vec<String>);

/// The chains that decide which packets go on.
fn incoming_chains(family: Family) -> Vec<FixedChain> {
    let (ip, links, loopback) = (family.name(), name::inbound_links(), loopback(family));
    let (routable, neighbours) = match family {
        Family::V4 => ("", None),
        Family::V6 => (
            "ip6 saddr != fe80::/10 ",
            Some("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"),
        ),
    };
    let guard = vec![format!("iifname \"{links}\" goto from_tasks")];
    // The links route loopback addresses, for the replies to clients of `localhost`.
    let from_tasks = [format!("{ip} daddr {loopback} drop"), format!("{ip} saddr {loopback} drop")];
    let replies = ["ct direction reply accept", "ct state related accept"].into_iter().chain(neighbours);
    let from_tasks = from_tasks.into_iter().chain(replies.chain(["drop"]).map(str::to_owned)).collect();
    // Without a socket, the host would answer a stray packet of a translated connection with a reset.
    let input = vec![format!("ct state new,invalid iif != \"lo\" {routable}{PORT} vmap @{ADMISSIONS}")];
    let send_on = vec![resend::copy(family), "drop".to_owned()];
    let refuse = vec!["meta l4proto tcp reject with tcp reset".to_owned(), "reject".to_owned()];
    let forward = vec!["ct status dnat accept".to_owned(), format!("oifname \"{links}\" drop")];
    vec![
        ("guard", Some(AFTER_CONNTRACK), guard),
        ("from_tasks", None, from_tasks),
        ("input", Some(resend::AFTER_FIREWALL), input),
        ("send_on", None, send_on),
        ("refuse", None, refuse),
        ("forward", Some("filter hook forward priority 0"), forward),
    ]
}

/// The chains that translate the first packet of a connection.
fn translating_chains(family: Family, served: &ServedPorts) -> Vec<FixedChain> {
    let is_published = format!("{PORT} @{PORTS}");
    let translate = format!("{PORT} vmap @{TRANSLATIONS}");
    let mtu = served
        .ingress
        .as_ref()
        .map_or(links::MIN_HOST_LINK_MTU, |(_, mtu)| links::MIN_HOST_LINK_MTU.min(*mtu));
    vec![
        ("track_received", Some(resend::RECEIVED), resend::track_received(family, &is_published)),
        ("track_sent", Some(resend::SENT), resend::track_sent(&is_published, mtu)),
        ("output", Some("nat hook output priority -100"), vec![translate.clone()]),
        ("looped", Some("nat hook prerouting priority -100"), vec![format!("iif \"lo\" {translate}")]),
        ("postrouting", Some("nat hook postrouting priority 90"), source_translations(family, served)),
    ]
}

/// The rules for clients whose addresses mean nothing outside of this host.
fn source_translations(family: Family, served: &ServedPorts) -> Vec<String> {
    let (ip, links, loopback) = (family.name(), name::inbound_links(), loopback(family));
    let from_loopback = |device: &str, gateway: IpAddr| {
        format!("oifname \"{device}\" {ip} saddr {loopback} snat to {gateway}")
    };
    let mut subnets = served.ingress.iter().flat_map(|(subnets, _)| subnets);
    let mesh = subnets.find(|subnet| Family::of(&subnet.gateway) == family);
    let mut rules: Vec<String> =
        mesh.map(|subnet| from_loopback(name::MESH_LINK, subnet.gateway)).into_iter().collect();
    rules.push(from_loopback(&links, links::host_link_gateway(family)));
    if let Some(subnet) = served.gateway {
        let tasks =
            if family == Family::V4 { IpNet::V4(subnet.trunc()) } else { gateway::ipv6::SUBNET.into() };
        rules.push(format!("oifname \"{links}\" {ip} saddr {tasks} snat to ct original {ip} daddr"));
    }
    rules
}

fn loopback(family: Family) -> &'static str {
    match family {
        Family::V4 => "127.0.0.0/8",
        Family::V6 => "::1",
    }
}

impl Contents {
    fn add_fixed_chain(&mut self, name: &str, hook: Option<&str>, rules: Vec<String>) {
        self.chains.insert(name.to_owned(), Chain { hook: hook.map(|hook| format!("type {hook}")), rules });
    }

    fn add_port(&mut self, family: Family, served: &ServedPorts, port: Port) {
        let ip = family.name();
        let taken: Vec<IpAddr> = served
            .taken_addresses(port)
            .into_iter()
            .filter(|address| Family::of(address) == family)
            .collect();
        let (mut guard, mut admission, mut translation) = (Vec::new(), Vec::new(), Vec::new());
        let mut next_offset = 0;
        for frontend in served.frontends(port) {
            let Some(to_host) = destination(family, frontend, &taken) else { continue };
            let offset = next_offset;
            let count = self.add_backends(family, port, offset, frontend);
            next_offset = (offset + count + 1).next_multiple_of(FRONTEND_NUMBERS);
            let allowed = frontend.restriction.allow.iter().filter(|net| Family::of(&net.addr()) == family);
            let allowed = IpNet::aggregate(&allowed.copied().collect());
            let from_outside = format!("ct direction original iif != \"lo\" {to_host}");
            let clients = match (frontend.restriction.allow.is_empty(), allowed.is_empty()) {
                (true, _) => String::new(),
                (false, true) => {
                    guard.push(format!("{from_outside} drop"));
                    continue;
                }
                (false, false) => {
                    guard.push(format!("{from_outside} {ip} saddr != {} drop", set(&allowed)));
                    format!("{ip} saddr {} ", set(&allowed))
                }
            };
            admission.push(format!("{to_host} goto {}", if count == 0 { "refuse" } else { "send_on" }));
            if count > 0 {
                let (protocol, map) = (port.transport.name(), backends_map(port.transport));
                let one_of = |count: u32| {
                    let draw = format!("{NUMBER} set numgen random mod {count} offset {offset}");
                    let backend = format!("{protocol} dport . {NUMBER} map @{map}");
                    format!("{to_host} {clients}{draw} dnat {ip} addr . port to {backend}")
                };
                translation.push(one_of(count));
                // For a packet whose number a transaction removes while the packet is in this chain.
                translation.extend((count > 1).then(|| one_of(1)));
            }
        }
        if !translation.is_empty() {
            self.elements.insert((PORTS, port_key(port)), Value::None);
        }
        // Every packet that the host receives pays for this lookup, so it is added only for a restricted port.
        if !guard.is_empty() {
            let rules = vec![format!("{PORT} vmap @{GUARDS}")];
            self.add_fixed_chain("restrict", Some(AFTER_CONNTRACK), rules);
        }
        for (map, rules) in [(GUARDS, guard), (ADMISSIONS, admission), (TRANSLATIONS, translation)] {
            self.add_chain(map, port, rules);
        }
    }

    /// Numbers the backends of the family from `offset` on, and returns how many there are.
    fn add_backends(&mut self, family: Family, port: Port, offset: u32, frontend: &Frontend) -> u32 {
        let mut count = 0;
        for backend in frontend.backends.iter().filter(|backend| Family::of(&backend.ip()) == family) {
            // `numgen` generates numbers in the processor's byte order.
            let key = [padded(port.number), (offset + count).to_ne_bytes()].concat();
            self.elements.insert((backends_map(port.transport), key), backend_value(backend));
            count += 1;
        }
        count
    }

    fn add_chain(&mut self, map: &'static str, port: Port, rules: Vec<String>) {
        if !rules.is_empty() {
            let name = format!("{map}_{}", name::hash(&rules.join("\n")));
            self.elements.insert((map, port_key(port)), Value::GoTo(name.clone()));
            self.chains.insert(name, Chain { hook: None, rules });
        }
    }
}

/// The condition for the addresses on which the frontend takes connections; none if they are of the other family.
fn destination(family: Family, frontend: &Frontend, taken: &[IpAddr]) -> Option<String> {
    let ip = family.name();
    let mut condition = "fib daddr type local".to_owned();
    match frontend.restriction.host_ip {
        Some(net) if Family::of(&net.addr()) != family => return None,
        Some(net) if net.prefix_len() > 0 => condition = format!("{ip} daddr {} {condition}", net.trunc()),
        _ => {}
    }
    Some(if taken.is_empty() { condition } else { format!("{ip} daddr != {} {condition}", set(taken)) })
}

fn set(values: &[impl Display]) -> String {
    format!("{{ {} }}", values.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

/// Each part of a concatenation is padded to four bytes.
fn padded(port: u16) -> [u8; 4] {
    let [high, low] = port.to_be_bytes();
    [high, low, 0, 0]
}

pub fn port_key(port: Port) -> Vec<u8> {
    [[port.transport.number(), 0, 0, 0], padded(port.number)].concat()
}

pub fn backend_value(backend: &SocketAddr) -> Value {
    Value::Data([&octets(&backend.ip())[..], &padded(backend.port())].concat())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::desired::{Restriction, TakenPort};

    fn tcp(number: u16) -> Port {
        Port { number, transport: Tcp }
    }

    fn frontend(backends: u8, allow: &[&str]) -> Frontend {
        let allow = allow.iter().map(|net| net.parse().unwrap()).collect();
        let backends = (0..backends).map(|n| SocketAddr::from(([10, 255, 0, n], 80))).collect();
        Frontend { restriction: Restriction { host_ip: None, allow }, backends }
    }

    fn mesh(frontends: impl IntoIterator<Item = (u16, Frontend)>) -> ServedPorts {
        let mut served = ServedPorts::default();
        frontends.into_iter().for_each(|(port, frontend)| served.mesh.insert(tcp(port), frontend));
        served
    }

    fn whole(family: Family, served: &ServedPorts) -> Contents {
        contents(family, served, &served.ports())
    }

    #[test]
    fn a_thousand_ports_have_the_chains_of_one() {
        let chains =
            |ports| whole(Family::V4, &mesh((1..=ports).map(|port| (port, frontend(3, &[]))))).chains;
        assert_eq!(chains(1000), chains(1));
    }

    #[test]
    fn clients_are_looked_up_only_if_a_port_is_restricted() {
        let looks_up = |allow| {
            let chains = whole(Family::V4, &mesh([(80, frontend(1, allow))])).chains;
            chains.values().flat_map(|chain| &chain.rules).any(|rule| rule.ends_with("vmap @guards"))
        };
        assert!(looks_up(&["192.0.2.0/24"]));
        assert!(!looks_up(&[]));
    }

    #[test]
    fn a_list_of_ipv4_clients_closes_the_port_for_ipv6() {
        let Contents { chains, elements } = whole(Family::V6, &mesh([(80, frontend(1, &["192.0.2.0/24"]))]));
        let [((GUARDS, _), Value::GoTo(chain))] = Vec::from_iter(&elements)[..] else {
            panic!("{elements:?}")
        };
        assert!(chains[chain].rules[0].ends_with("fib daddr type local drop"));
    }

    #[test]
    fn a_program_keeps_the_port_on_its_addresses() {
        let mut served = mesh([(80, frontend(1, &[]))]);
        let taken =
            |address| vec![TakenPort { port: tcp(80), address, program: None, missing_address: None }];
        served.taken.insert(tcp(80), taken(None));
        assert_eq!(whole(Family::V4, &served).elements, Elements::new());
        served.taken.insert(tcp(80), taken(Some([127, 0, 0, 1].into())));
        for (family, spared) in
            [(Family::V4, "ip daddr != { 127.0.0.1 }"), (Family::V6, "ip6 daddr != { ::1 }")]
        {
            let Contents { chains, elements } = whole(family, &served);
            let Value::GoTo(chain) = &elements[&(ADMISSIONS, port_key(tcp(80)))] else {
                panic!("{elements:?}")
            };
            assert!(chains[chain].rules[0].starts_with(spared), "{:?}", chains[chain]);
        }
    }

    fn any_ports() -> impl Strategy<Value = ServedPorts> {
        let of = (0..4_u8, any::<bool>());
        let of =
            of.prop_map(|(count, is_open)| frontend(count, if is_open { &[] } else { &["192.0.2.0/24"] }));
        let ports = || prop::collection::btree_map(1..5_u16, of.clone(), 0..4);
        (ports(), ports()).prop_map(|(in_mesh, on_host)| {
            let host_mode = on_host.into_iter().map(|(port, of)| (tcp(port), vec![of])).collect();
            ServedPorts { host_mode, ..mesh(in_mesh) }
        })
    }

    proptest! {
        #[test]
        fn replacing_the_changed_ports_gives_the_whole_table(before in any_ports(), after in any_ports()) {
            let changed = after.changes_since(&before);
            let mut elements = whole(Family::V4, &before).elements;
            let old = contents(Family::V4, &before, &changed).elements;
            elements.retain(|key, _| !old.contains_key(key));
            elements.extend(contents(Family::V4, &after, &changed).elements);
            prop_assert_eq!(elements, whole(Family::V4, &after).elements);
        }
    }
}
