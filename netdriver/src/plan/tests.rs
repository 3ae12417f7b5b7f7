//! Tests the planner against a model of the kernel, to which the planned actions are applied.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ethernet::{Mac, mac_for};
use proptest::prelude::*;

use super::{Action, Change, LinkChange, plan};
use crate::desired::{Attachment, Overlay, Peer, Sandbox, Subnet};
use crate::driver::gateway::{self, Gateway};
use crate::driver::overlay;
use crate::ensure::sandbox::wanted;
use crate::kernel::state::{BridgePort, KernelState, Link, LinkKind, LinkRef, NetnsState};
use crate::key::{Netns, PeerKey, SandboxKey};

/// Applies an action to the model; panics where the kernel would refuse it.
fn apply(kernel: &mut KernelState, action: &Action) {
    let netns = &action.netns;
    match &action.change {
        Change::CreateNamespace => {
            let lo = ("lo".to_owned(), Link::new(LinkKind::Loopback));
            let links = match netns {
                Netns::Sandbox(_) => BTreeMap::from([lo]),
                _ => BTreeMap::new(),
            };
            let old = kernel.insert(netns.clone(), NetnsState { links, ..NetnsState::default() });
            assert!(old.is_none(), "{action}: exists");
        }
        Change::RemoveNamespace => {
            let names: Vec<String> = kernel[netns].links.keys().cloned().collect();
            names.iter().for_each(|name| delete_link(kernel, netns, name));
            kernel.remove(netns);
        }
        Change::Link { name, change } => apply_link(kernel, netns, name, change),
        Change::SetRules(rules) => at(kernel, netns).rules = Some(rules.clone()),
        Change::RemoveRules => at(kernel, netns).rules = None,
        Change::AddDefaultRoute(route) => {
            assert!(at(kernel, netns).links[&route.link].up, "{action}: the device is down");
            at(kernel, netns).default_route = Some(route.clone());
        }
        // No plan of namespaces contains other changes.
        other => unreachable!("{action}: {other:?} is never planned"),
    }
}

fn at<'a>(kernel: &'a mut KernelState, netns: &Netns) -> &'a mut NetnsState {
    kernel.get_mut(netns).unwrap_or_else(|| panic!("no {netns}"))
}

/// Deletes a device, the other end of its veth pair and the default route over it.
fn delete_link(kernel: &mut KernelState, netns: &Netns, name: &str) {
    let Some(state) = kernel.get_mut(netns) else { return };
    let Some(link) = state.links.remove(name) else { return };
    state.default_route.take_if(|route| route.link == name);
    for port in state.links.values_mut().filter(|port| port.master.as_deref() == Some(name)) {
        (port.master, port.bridge_port) = (None, None);
        port.bridge_fdb.clear();
    }
    if let Some(far) = link.veth_peer() {
        delete_link(kernel, &far.netns.clone(), &far.name.clone());
    }
}

fn apply_link(kernel: &mut KernelState, netns: &Netns, name: &str, change: &LinkChange) {
    match change {
        LinkChange::Delete => return delete_link(kernel, netns, name),
        LinkChange::Create { link, peer } => return create(kernel, netns, name, link, peer.as_deref()),
        _ => {}
    }
    let link = at(kernel, netns).links.get_mut(name).unwrap_or_else(|| panic!("{netns}: no {name}"));
    match change {
        LinkChange::SetMaster(master) => {
            (link.master, link.bridge_port) = (Some(master.clone()), Some(BridgePort::KERNEL_DEFAULT));
        }
        LinkChange::SetMac(mac) => link.mac = Some(*mac),
        LinkChange::SetMtu(mtu) => link.mtu = Some(*mtu),
        LinkChange::SetGsoMaxSize(bytes) => link.gso_max_size = Some(*bytes),
        LinkChange::SetChecksumOffload(on) => link.checksum_offload = Some(*on),
        LinkChange::SetAlias(alias) => link.alias = Some(alias.clone()),
        LinkChange::SetBridgePort(port) => {
            assert!(link.master.is_some(), "{name} is no port");
            link.bridge_port = Some(*port);
        }
        LinkChange::DisableIpv6Autoconf => link.no_ipv6_autoconf = true,
        LinkChange::AddAddress(net) => assert!(link.addresses.insert(*net)),
        LinkChange::DeleteAddress(net) => {
            assert!(link.addresses.remove(net));
            if net.addr().is_ipv4() && link.addresses.iter().all(|left| left.addr().is_ipv6()) {
                link.routes.retain(|route| route.addr().is_ipv6());
                link.neighbours.retain(|neighbour, _| neighbour.is_ipv6());
            }
        }
        LinkChange::AddBridgeFdb(mac) => assert!(link.master.is_some() && link.bridge_fdb.insert(*mac)),
        LinkChange::DeleteBridgeFdb(mac) => assert!(link.bridge_fdb.remove(mac)),
        LinkChange::SetVxlanFdb(mac, vtep) => _ = link.vxlan_fdb.insert(*mac, *vtep),
        LinkChange::DeleteVxlanFdb(mac, vtep) => assert_eq!(link.vxlan_fdb.remove(mac), Some(*vtep)),
        LinkChange::SetNeighbour(address, mac) => _ = link.neighbours.insert(*address, *mac),
        LinkChange::DeleteNeighbour(address) => assert!(link.neighbours.remove(address).is_some()),
        LinkChange::DeleteHostRoute(net) => assert!(link.routes.remove(net)),
        LinkChange::StartFlooding(vtep) => assert!(link.flood_list.insert(*vtep)),
        LinkChange::StopFlooding(vtep) => assert!(link.flood_list.remove(vtep)),
        LinkChange::SetUp => link.up = true,
        LinkChange::SetSysctls(_) => assert!(!link.up, "{name} is up without its parameters"),
        LinkChange::AddRoute(net) | LinkChange::AddHostRoute(net) => {
            assert!(link.up && link.routes.insert(*net), "{name}: {net}");
        }
        LinkChange::Delete | LinkChange::Create { .. } => unreachable!("handled above"),
    }
}

fn create(kernel: &mut KernelState, netns: &Netns, name: &str, link: &Link, far: Option<&Link>) {
    if let Some(master) = &link.master {
        assert!(at(kernel, netns).links.contains_key(master), "{name}: no {master}");
    }
    let old = at(kernel, netns).links.insert(name.to_owned(), Link::as_created(link, netns));
    assert!(old.is_none(), "{netns}: {name} exists");
    if let Some(end) = link.veth_peer() {
        let far = Link::as_created(far.unwrap(), &end.netns);
        let old = at(kernel, &end.netns).links.insert(end.name.clone(), far);
        assert!(old.is_none(), "{}: {} exists", end.netns, end.name);
    }
}

/// Plans, applies the plan and plans again: the second plan must be empty.
fn converge(wanted: &KernelState, found: &mut KernelState) -> Vec<Action> {
    let actions = plan(wanted, found);
    for action in &actions {
        apply(found, action);
    }
    assert_eq!(plan(wanted, found), [], "after {actions:#?}");
    actions
}

fn network(vni: u32, peers: &[(u8, u8)]) -> Overlay {
    let local: IpAddr = [192, 168, 0, 1].into();
    let peers = peers.iter().map(|(number, vtep)| {
        let address: IpAddr = [10, 0, 0, *number].into();
        let peer = Peer {
            mac: mac_for(address),
            addresses: vec![address],
            vtep: [192, 168, 0, *vtep].into(),
            sources: Vec::new(),
        };
        (PeerKey::new(number.to_string()), Arc::new(peer))
    });
    Overlay {
        vni,
        port: 4789,
        local,
        advertised: None,
        subnets: vec![Subnet { net: "10.0.0.0/24".parse().unwrap(), gateway: [10, 0, 0, 1].into() }],
        mtu: None,
        internal: vni.is_multiple_of(2),
        encryption: None,
        peers: peers.collect(),
        services: Default::default(),
        ingress: false,
        multicast: false,
        floating_addresses: false,
        policy: None,
    }
}

/// A node with networks `a` (and `b`), and sandboxes on `a` or on both, with or without outbound access.
fn node(vnis: &[u32], peers: &[(u8, u8)], sandboxes: &[(u8, bool, bool)], mtu: u32) -> KernelState {
    let gateway = Gateway { bridge: "gw", subnet: "172.18.0.0/16".parse().unwrap(), metadata: &[] };
    let mut kernel = KernelState::from([(Netns::Host, gateway.wanted())]);
    let names: Vec<_> = ["a", "b"].iter().zip(vnis).collect();
    for (name, vni) in &names {
        kernel.insert(
            Netns::Network((**name).into()),
            overlay::wanted(&network(**vni, peers), mtu, **vni % 2 == 0),
        );
    }
    for (number, both, outbound) in sandboxes {
        let key = SandboxKey::new(number.to_string());
        let attachments = names.iter().take(if *both { 2 } else { 1 }).map(|(name, _)| {
            let net = format!("10.0.0.{number}/24").parse().unwrap();
            let mac = mac_for([10, 0, 0, *number]);
            let subnets = if *both { vec!["10.0.1.0/24".parse().unwrap()] } else { Vec::new() };
            Attachment { network: (**name).into(), mac, addresses: vec![net], subnets }
        });
        let sandbox = Sandbox {
            attachments: attachments.collect(),
            outbound: *outbound,
            resolver: false,
            host_ports: Vec::new(),
            ingress: None,
            local: None,
            egress: Default::default(),
            reaches_metadata: false,
        };
        let mtus = names.iter().map(|(name, _)| ((**name).into(), mtu)).collect();
        let outbound = outbound.then_some((gateway, [172, 18, 0, *number].into()));
        let context = wanted::Context {
            mtus: &mtus,
            gso_max_sizes: BTreeMap::new(),
            host_mtu: 1500,
            outbound,
            host_link: None,
            inbound: &Default::default(),
            outbound_ipv6: None,
        };
        for (netns, part) in wanted::wanted(&key, &sandbox, &context) {
            let state = kernel.entry(netns).or_default();
            state.links.extend(part.links);
            state.default_route = state.default_route.take().or(part.default_route);
        }
    }
    kernel
}

fn empty() -> KernelState {
    KernelState::from([(Netns::Host, NetnsState::default())])
}

#[test]
fn networks_and_sandboxes_are_created_and_removed() {
    let wanted = node(&[7], &[(20, 2)], &[(10, false, true)], 1450);
    let mut found = empty();
    let built = converge(&wanted, &mut found);
    assert_eq!(built[0].to_string(), "network a: create namespace");
    assert_eq!(built.last().unwrap().to_string(), "sandbox 10: add default route via 172.18.0.1 dev eth1");
    converge(&empty(), &mut found);
    assert_eq!(found.len(), 1);
    assert!(found[&Netns::Host].links.is_empty() && found[&Netns::Host].rules.is_none());
}

#[test]
fn only_differences_are_changed() {
    let mut found = empty();
    converge(&node(&[7], &[(20, 2), (21, 2)], &[(10, false, false)], 1450), &mut found);
    let moved = node(&[7], &[(20, 3), (21, 2)], &[(10, false, false)], 1450);
    let actions: Vec<String> = converge(&moved, &mut found).iter().map(ToString::to_string).collect();
    assert_eq!(actions, ["network a: vx0: put 02:42:0a:00:00:14 dst 192.168.0.3 into the fdb"]);
}

#[test]
fn other_subnets_of_a_network_get_direct_routes() {
    let wanted = node(&[7], &[], &[(10, true, false)], 1450);
    let mut found = empty();
    let built = converge(&wanted, &mut found);
    assert_eq!(built.last().unwrap().to_string(), "sandbox 10: eth0: add route 10.0.1.0/24");
    // A route that a task has added stays; one that it has removed is added again.
    let sandbox = Netns::Sandbox("10".into());
    let eth0 = at(&mut found, &sandbox).links.get_mut("eth0").unwrap();
    eth0.routes = BTreeSet::from(["10.0.77.0/24".parse().unwrap()]);
    let actions: Vec<String> = converge(&wanted, &mut found).iter().map(ToString::to_string).collect();
    assert_eq!(actions, ["sandbox 10: eth0: add route 10.0.1.0/24"]);
}

#[test]
fn a_device_keeps_its_routes_and_neighbours_when_its_address_is_replaced() {
    let [old, apart, overlapping] =
        ["10.1.0.2/24", "10.2.0.2/24", "10.1.0.3/24"].map(|net| net.parse().unwrap());
    let host = |address| {
        let mut state =
            Gateway { bridge: "gw", subnet: "172.18.0.0/16".parse().unwrap(), metadata: &[] }.wanted();
        let link = state.links.get_mut("gw").unwrap();
        link.addresses = BTreeSet::from([address]);
        link.routes.insert("10.9.0.0/16".parse().unwrap());
        link.neighbours.insert([10, 9, 0, 1].into(), mac_for([10, 9, 0, 1]));
        KernelState::from([(Netns::Host, state)])
    };
    let replace_with = |new| {
        let mut found = empty();
        converge(&host(old), &mut found);
        let change_of_address = |action: Action| match action.change {
            Change::Link { change: LinkChange::AddAddress(net), .. } => Some(("add", net)),
            Change::Link { change: LinkChange::DeleteAddress(net), .. } => Some(("delete", net)),
            _ => None,
        };
        Vec::from_iter(converge(&host(new), &mut found).into_iter().filter_map(change_of_address))
    };
    assert_eq!(replace_with(apart), [("add", apart), ("delete", old)]);
    assert_eq!(replace_with(overlapping), [("delete", old), ("add", overlapping)]);
}

#[test]
fn a_veth_pair_with_a_wrong_end_is_replaced() {
    let wanted = node(&[7], &[], &[(10, false, false)], 1450);
    let mut found = empty();
    converge(&wanted, &mut found);
    let sandbox = Netns::Sandbox("10".into());
    // The other end is gone, and the kernel has not deleted this one yet.
    at(&mut found, &sandbox).links.remove("eth0");
    let port = crate::name::network_port(&"10".into());
    at(&mut found, &Netns::Network("a".into())).links.get_mut(&port).unwrap().kind = LinkKind::Veth(None);
    let actions = converge(&wanted, &mut found);
    assert_eq!(actions[0].to_string(), format!("network a: {port}: delete"));
}

#[test]
fn addresses_and_routes_that_a_task_has_added_are_kept() {
    let wanted = node(&[7], &[], &[(10, false, true)], 1450);
    let mut found = empty();
    converge(&wanted, &mut found);
    let inside = at(&mut found, &Netns::Sandbox("10".into()));
    inside.links.get_mut("eth0").unwrap().addresses.insert("10.0.0.99/24".parse().unwrap());
    inside.default_route.as_mut().unwrap().via = [10, 0, 0, 99].into();
    assert_eq!(plan(&wanted, &found), []);
}

/// Damages one device or its namespace, as a crash or another program may.
fn damage(kernel: &mut KernelState, pick: usize, kind: u8) {
    let ends: Vec<LinkRef> = kernel
        .iter()
        .flat_map(|(netns, n)| {
            n.links.keys().map(|name| LinkRef { netns: netns.clone(), name: name.clone() })
        })
        .collect();
    let Some(end) = ends.get(pick % ends.len().max(1)) else { return };
    if kind == 0 && end.name != "lo" {
        return delete_link(kernel, &end.netns, &end.name);
    }
    if kind == 7 {
        return mismatch(kernel, end);
    }
    let state = at(kernel, &end.netns);
    let link = state.links.get_mut(&end.name).unwrap();
    match kind {
        1 => link.up = false,
        2 => link.mtu = Some(9000),
        3 => (link.master, link.bridge_port, link.bridge_fdb) = (None, None, BTreeSet::new()),
        4 => link.addresses.clear(),
        5 => _ = (link.vxlan_fdb.clear(), link.neighbours.clear()),
        6 if link.master.is_some() => _ = link.bridge_fdb.insert(Mac([2; 6])),
        8 => state.default_route = None,
        9 if matches!(link.kind, LinkKind::Vxlan(_)) => {
            _ = link.vxlan_fdb.insert(Mac([2; 6]), [9, 9, 9, 9].into());
        }
        10 => state.rules = Some(gateway::TABLE.with_chains("another")),
        _ => {}
    }
}

/// Separates the ends of a veth pair, so that neither has the wanted other end.
fn mismatch(kernel: &mut KernelState, end: &LinkRef) {
    let link = at(kernel, &end.netns).links.get_mut(&end.name).unwrap();
    let Some(far) = link.veth_peer().cloned() else { return };
    link.kind = LinkKind::Veth(None);
    if let Some(link) = at(kernel, &far.netns).links.get_mut(&far.name) {
        link.kind = LinkKind::Veth(None);
    }
}

prop_compose! {
    fn any_node()(
        vnis in prop::collection::vec(1..20_u32, 1..=2),
        peers in prop::collection::vec((100..110_u8, 2..4_u8), 0..6),
        numbers in prop::collection::btree_map(10..16_u8, any::<(bool, bool)>(), 0..5),
        mtu in prop::sample::select(vec![1430, 1450]),
    ) -> KernelState {
        let sandboxes: Vec<_> = numbers.into_iter().map(|(number, (both, out))| (number, both, out)).collect();
        node(&vnis, &peers, &sandboxes, mtu)
    }
}

proptest! {
    #[test]
    fn converges_from_any_node_to_any_other(first in any_node(), second in any_node()) {
        let mut found = empty();
        converge(&first, &mut found);
        converge(&second, &mut found);
        converge(&empty(), &mut found);
        prop_assert_eq!(found.len(), 1);
    }

    #[test]
    fn converges_from_any_damage(
        wanted in any_node(),
        damages in prop::collection::vec((any::<usize>(), 0..11_u8), 1..6),
    ) {
        let mut found = empty();
        converge(&wanted, &mut found);
        for (pick, kind) in damages {
            damage(&mut found, pick, kind);
        }
        converge(&wanted, &mut found);
    }

    #[test]
    fn converges_from_any_prefix_of_a_plan(first in any_node(), second in any_node(), cut in any::<prop::sample::Index>()) {
        let mut found = empty();
        converge(&first, &mut found);
        let actions = plan(&second, &found);
        for action in actions.iter().take(cut.index(actions.len() + 1)) {
            apply(&mut found, action);
        }
        converge(&second, &mut found);
    }
}
