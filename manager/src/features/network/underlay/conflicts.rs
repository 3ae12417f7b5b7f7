//! Finds nodes that have the same tunnel address, so that packets for the tasks of one go to the other.
//!
//! Only ready nodes count: a machine may have inherited the address of one that is gone.

use std::collections::HashMap;
use std::net::IpAddr;

use proto::model::{Node, NodeState};
use raft_store::Tables;

use crate::error::Error;

pub(crate) const REMEDY: &str = "give each node its own with `swarmctl swarm change-addr --data-path-addr`, or use the \
    WireGuard underlay for nodes behind one NAT router";

/// Returns another ready node that has the tunnel address of `node`.
pub(crate) fn other_holder<'a>(tables: &'a Tables, node: &Node) -> Option<&'a Node> {
    let vtep = node.vtep()?;
    ready_nodes(tables).find(|other| other.id != node.id && other.vtep() == Some(vtep))
}

/// Refuses a node that registers with a new tunnel address which belongs to another machine.
///
/// A node keeps the address that it had `before`, and may always use the one from which it connects.
pub(crate) fn check(tables: &Tables, before: &Node, node: &Node) -> Result<(), Error> {
    let Some(vtep) = node.vtep() else { return Ok(()) };
    if before.vtep() == Some(vtep) || node.status.addr.parse() == Ok(vtep) {
        return Ok(());
    }

    match other_holder(tables, node) {
        // At the same address, the other node is this machine before it joined again.
        Some(other) if other.status.addr != node.status.addr => Err(Error::Refused {
            field: format!("tunnel address {vtep}"),
            reason: format!(
                "node {} uses it; check the advertised address and --data-path-addr of {}",
                other.name(),
                node.name()
            ),
        }),
        _ => Ok(()),
    }
}

/// A warning that names two nodes with the same tunnel address, if there are any.
pub fn shared_tunnel_address(tables: &Tables) -> Option<String> {
    first(tables).map(|conflict| format!("{conflict}; {REMEDY}"))
}

/// Describes the first conflict, without the remedy.
pub(crate) fn first(tables: &Tables) -> Option<String> {
    let mut holders = HashMap::new();
    ready_nodes(tables).find_map(|node| {
        let vtep = node.vtep()?;
        let first = holders.insert(vtep, node)?;
        Some(format!("{}, so overlay traffic is lost", describe(first.name(), node.name(), vtep)))
    })
}

pub(crate) fn describe(one: &str, other: &str, vtep: IpAddr) -> String {
    format!("nodes {one} and {other} have the same tunnel address {vtep}")
}

fn ready_nodes(tables: &Tables) -> impl Iterator<Item = &Node> {
    tables.nodes().iter().map(AsRef::as_ref).filter(|node: &&Node| node.status.state == NodeState::Ready)
}

#[cfg(test)]
mod tests {
    use proto::model::VTEP_LABEL;

    use super::*;
    use crate::fixtures::{node, put, store};

    fn node_at(number: u8, source: u8, vtep: u8) -> Node {
        let mut node = node(number);
        node.status.addr = format!("192.0.2.{source}");
        let labels = &mut node.description.as_mut().unwrap().engine.labels;
        labels.insert(VTEP_LABEL.into(), format!("192.0.2.{vtep}"));
        node
    }

    #[tokio::test]
    async fn only_a_new_claim_to_the_address_of_another_ready_machine_is_refused() {
        let store = store().await;
        let mut gone = node_at(3, 3, 103);
        gone.status.state = NodeState::Down;
        put(&store, [node_at(1, 1, 101), gone]).await;
        let register =
            |before, source, vtep| check(&store.view(), &node_at(2, 2, before), &node_at(2, source, vtep));

        assert!(register(102, 2, 101).unwrap_err().to_string().contains("node host1 uses it"));
        assert!(register(102, 2, 103).is_ok(), "its holder is down");
        assert!(register(101, 2, 101).is_ok(), "it had the address before");
        assert!(register(102, 101, 101).is_ok(), "it connects from the address");
        assert!(register(102, 1, 101).is_ok(), "the machine has joined again");
    }

    #[tokio::test]
    async fn the_warning_names_both_nodes() {
        let store = store().await;
        put(&store, [node_at(1, 1, 1), node_at(2, 2, 2)]).await;
        assert_eq!(shared_tunnel_address(&store.view()), None);

        put(&store, [node_at(3, 1, 1)]).await;
        let warning = shared_tunnel_address(&store.view()).unwrap();
        assert!(warning.contains("host1") && warning.contains("host3"), "{warning}");
    }
}
