//! Keeps plain VXLAN off public networks, unless an admin has chosen it.
//!
//! A new node that would send across one is refused. A swarm that does so already keeps running, and has a problem.

use std::net::IpAddr;

use ipnet::IpNet;
use proto::capabilities::Capability;
use proto::model::Node;
use raft_store::Tables;

use crate::error::Error;

pub(crate) const REMEDY: &str = "open 2377/udp between the nodes and run `swarmctl swarm update --underlay wireguard`, \
    or accept the cleartext with `--underlay plain`";

/// The IPv4 ranges that the internet does not route (RFC 6890). Those for documentation stand for public ones.
const NOT_PUBLIC: [&str; 9] = [
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "198.18.0.0/15",
    "224.0.0.0/3",
];

pub fn is_public(address: IpAddr) -> bool {
    let is_in = |range: &str| range.parse::<IpNet>().is_ok_and(|range| range.contains(&address));
    if address.is_ipv4() { !NOT_PUBLIC.into_iter().any(is_in) } else { is_in("2000::/3") }
}

/// Says why the swarm's overlay traffic crosses a public network in the clear, if it does.
pub(crate) fn exposure(tables: &Tables) -> Option<String> {
    among(tables, tables.nodes().iter().map(AsRef::as_ref))
}

/// Checks a node that registers for the first time. The first manager of a restored swarm must be able to switch it.
pub(crate) fn check_newcomer(tables: &Tables, newcomer: &Node) -> Result<(), Error> {
    let is_only_manager = tables.nodes().managers().map(|manager| &manager.id).eq([&newcomer.id]);
    if is_only_manager || !newcomer.can(Capability::Overlays) {
        return Ok(());
    }

    let others = tables.nodes().iter().map(AsRef::as_ref).filter(|node: &&Node| node.id != newcomer.id);
    match among(tables, std::iter::once(newcomer).chain(others)) {
        Some(reason) => Err(Error::Precondition(format!("{reason}: {REMEDY}"))),
        None => Ok(()),
    }
}

fn among<'a>(tables: &Tables, nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    if tables.cluster()?.spec.underlay.is_some() {
        return None;
    }

    let with_overlays = nodes.filter(|node| node.can(Capability::Overlays) && !node.has_left());
    let ends = Vec::from_iter(with_overlays.filter_map(|node| Some((node.name(), node.data_path_addr()?))));
    let (name, address) = ends.iter().find(|(_, address)| is_public(*address)).filter(|_| ends.len() > 1)?;
    Some(format!(
        "the plain underlay does not encrypt the traffic of tasks, and node {name} has the public address {address}"
    ))
}

#[cfg(test)]
mod tests {
    use proto::model::Underlay;

    use super::*;
    use crate::fixtures::{cluster, manager, node, put, store};

    fn at(mut node: Node, address: &str) -> Node {
        node.status.addr = address.into();
        node
    }

    #[test]
    fn only_addresses_that_the_internet_routes_are_public() {
        for address in ["203.0.113.7", "172.32.0.1", "100.128.0.1", "2001:db8::1"] {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
        for address in ["10.1.2.3", "172.31.0.1", "192.168.0.1", "100.100.1.1", "127.0.0.1", "fd77::1", "::1"]
        {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }
    }

    #[tokio::test]
    async fn a_public_address_on_either_side_needs_an_admins_choice() {
        for (first, second, underlay, is_exposed) in [
            ("10.0.0.1", "10.0.0.2", None, false),
            ("10.0.0.1", "203.0.113.2", None, true),
            ("203.0.113.1", "10.0.0.2", None, true),
            ("203.0.113.1", "203.0.113.2", Some(Underlay::Plain), false),
            ("203.0.113.1", "203.0.113.2", Some(Underlay::Wireguard), false),
        ] {
            let store = store().await;
            let mut cluster = cluster();
            cluster.spec.underlay = underlay;
            put(&store, [cluster]).await;
            let founder = at(manager(1, "10.0.0.1:2377"), first);
            put(&store, [founder.clone()]).await;
            assert_eq!(exposure(&store.view()), None, "one node sends nothing");

            let newcomer = at(node(2), second);
            assert_eq!(check_newcomer(&store.view(), &newcomer).is_err(), is_exposed, "{first} {second}");

            put(&store, [newcomer]).await;
            assert_eq!(exposure(&store.view()).is_some(), is_exposed, "{first} {second}");
            check_newcomer(&store.view(), &founder).unwrap();
        }
    }
}
