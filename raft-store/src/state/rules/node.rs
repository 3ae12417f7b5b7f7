//! Nodes: the networks to which they or their containers are attached exist, and a container is on one node.

use proto::model::Node;

use super::{Check, Rules};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for Node {
    fn check_unique(&self, tables: &Tables) -> Check {
        let mut containers = self.containers.iter();
        match containers.find_map(|container| tables.nodes().container(container.network(), &container.id)) {
            Some((other, _)) => Err(Violation::Exists { id: ObjectId::from(&other.id) }),
            None => Ok(()),
        }
    }

    /// A network is not removed while a node is attached to it, so old attachments need no exception.
    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        check_tunnel_address(self, before.and_then(Object::as_node).map(|node| &**node), tables)?;
        match self.networks().into_iter().find(|network| tables.networks().get(network).is_none()) {
            Some(missing) => {
                Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&self.id) })
            }
            None => Ok(()),
        }
    }
}

/// Two managers may give out the same address at once. A node keeps its address, so there is no index for this check.
fn check_tunnel_address(node: &Node, before: Option<&Node>, tables: &Tables) -> Check {
    let address = |node: &Node| Some(node.wireguard.as_ref()?.address);
    if address(node).is_none() || address(node) == before.and_then(address) {
        return Ok(());
    }
    match tables.nodes().iter().find(|other| other.id != node.id && address(other) == address(node)) {
        Some(other) => Err(Violation::Exists { id: ObjectId::from(&other.id) }),
        None => Ok(()),
    }
}
