//! Nodes: the networks to which they are attached exist.

use ipnet::IpNet;
use proto::model::{NetworkId, Node};

use super::{Check, Rules};
use crate::object::{Object, ObjectId};
use crate::tables::Tables;
use crate::tables::addresses::HeldAddress;
use crate::violation::{AddressOwner, Violation};

impl Rules for Node {
    fn held_addresses(&self) -> Vec<HeldAddress> {
        let held = |network: &NetworkId, address: &IpNet| HeldAddress {
            network: network.clone(),
            address: *address,
            owner: AddressOwner::Node(self.id.clone()),
            is_allocated: true,
        };
        let attachments = self.attachments.iter();
        attachments.flat_map(|a| a.addresses.iter().map(|address| held(&a.network, address))).collect()
    }

    fn add_to_indexes(&self, tables: &mut Tables) {
        for attachment in &self.attachments {
            tables.attached_nodes.insert(&attachment.network, self.id.clone());
        }
    }

    fn remove_from_indexes(&self, tables: &mut Tables) {
        for attachment in &self.attachments {
            tables.attached_nodes.remove(&attachment.network, &self.id);
        }
    }

    /// A network is not removed while a node is attached to it, so old attachments need no exception.
    fn check_references(&self, _before: Option<&Object>, tables: &Tables) -> Check {
        let mut networks = self.attachments.iter().map(|attachment| &attachment.network);
        match networks.find(|network| tables.network(network).is_none()) {
            Some(missing) => {
                Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&self.id) })
            }
            None => Ok(()),
        }
    }
}
