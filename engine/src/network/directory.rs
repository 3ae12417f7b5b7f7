//! The directory of the networks that this node uses, as the managers sent it.
//!
//! Pure: updates go in; endpoints, peers and backends come out. What an earlier session received stays until the
//! present one replaces or continues it, since the kernel is still configured by it, but it does not count as current.
//! The directory from an earlier process of this node is used for names, and for backends if that process has saved it
//! as it stopped. It lacks keys and policies.
//!
//! Backends and names derive from the *usable* endpoints: those that remain after this node's `subtraction`.
//!
//! Invariant: the entry of a network is complete up to its moment. Its index never decreases within a stream.

mod entry;

use std::collections::{BTreeMap, BTreeSet};

use netdriver::{NetworkPolicy, Peers, Services};
use proto::model::{NetworkId, NodeId, TaskId};
use proto::network::network_update::Kind;
use proto::network::{Known, Moment, NetworkUpdate};

use super::attached_nodes::NodeAttachment;
use super::encryption::KeysAndMembers;
use super::mesh_ports::MeshDirectory;
use super::subtraction::{self, Silent, Subtraction};
use crate::endpoints::NetworkEndpoints;
pub use entry::{Departed, SavedEntry};
use entry::{Entry, Origin};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("network directory: the update of network {0} has an unknown kind")]
    Kind(NetworkId),
    #[error("network directory: an update has no network_id")]
    NoNetwork,
    #[error("network directory: the change of network {0} does not continue what this node has")]
    Discontinuous(NetworkId),
    #[error("network directory: the index of network {network} went back from {from} to {to}")]
    Backwards { network: NetworkId, from: u64, to: u64 },
}

#[derive(Debug)]
pub struct Directory {
    /// The id of this node.
    own: NodeId,
    networks: BTreeMap<NetworkId, Entry>,
    /// The moment up to which the present stream has sent everything about the networks that are current.
    moment: Option<Moment>,
    /// The tasks of this node that do not serve at the moment, whatever the managers say. An entry goes with the task's
    /// last endpoint.
    withdrawn: BTreeSet<TaskId>,
}

impl Directory {
    /// The directory of the node `own`.
    pub fn new(own: NodeId) -> Self {
        Self { own, networks: BTreeMap::new(), moment: None, withdrawn: BTreeSet::new() }
    }

    /// A new stream starts. It will send each network again, or the changes since its moment.
    pub fn start_stream(&mut self) {
        let moment = self.moment.take();
        for entry in self.networks.values_mut() {
            if std::mem::take(&mut entry.is_current) {
                entry.moment = moment;
            }
        }
    }

    /// Takes over an entry that an earlier process of this node has saved.
    pub fn restore(&mut self, network: NetworkId, saved: SavedEntry) {
        self.networks.entry(network).or_default().restore(saved, &self.own, &self.withdrawn);
    }

    /// Drops all networks, so that this node is attached to none.
    pub fn clear(&mut self) {
        self.networks.clear();
    }

    /// The highest index of any update. A new stream must not send anything older.
    pub fn highest_index(&self) -> u64 {
        self.networks.values().map(|entry| entry.index).max().unwrap_or_default()
    }

    /// The networks that a new stream can continue, with the moments to continue from.
    pub fn known(&self) -> Vec<Known> {
        let known = self.networks.iter().filter_map(|(network, entry)| {
            let mut moment = self.moment_of(entry)?;
            // This node may lack the other nodes of the mesh, which a manager of version 0.2 does not expect. For a moment
            // of an unknown history, every manager sends the whole network, or says that it is gone.
            if entry.nodes.own().is_some_and(|own| own.network.ingress) {
                moment.mark = !moment.mark;
            }
            Some(Known { network_id: network.to_string(), moment: Some(moment) })
        });
        known.collect()
    }

    /// An update was wrong: the next stream must send everything.
    pub fn require_complete(&mut self) {
        self.moment = None;
        self.networks.values_mut().for_each(|entry| entry.moment = None);
    }

    /// The present stream has sent everything up to `moment`. None leaves the moment as it is.
    pub fn advance(&mut self, moment: Option<Moment>) {
        self.moment = moment.or(self.moment);
    }

    pub fn to_save(&self, is_stopping: bool) -> impl Iterator<Item = (&NetworkId, SavedEntry)> {
        self.networks.iter().map(move |(id, entry)| (id, entry.to_save(self.moment_of(entry), is_stopping)))
    }

    fn moment_of(&self, entry: &Entry) -> Option<Moment> {
        if entry.is_current { self.moment } else { entry.moment }
    }

    /// Takes over an update and returns the network that it is about.
    pub fn apply(&mut self, update: NetworkUpdate) -> Result<NetworkId, Error> {
        if update.network_id.is_empty() {
            return Err(Error::NoNetwork);
        }
        let id = NetworkId::from(update.network_id);
        match update.kind.ok_or_else(|| Error::Kind(id.clone()))? {
            Kind::Complete(directory) => {
                let entry = self.networks.entry(id.clone()).or_default();
                entry.mark_received(update.index);
                entry.replace_all(&id, directory, &self.own, &self.withdrawn);
            }
            Kind::Difference(difference) => {
                let entry = self.networks.get_mut(&id).filter(|entry| entry.continues_at(difference.since));
                let entry = entry.ok_or_else(|| Error::Discontinuous(id.clone()))?;
                if update.index < entry.index {
                    let (from, to) = (entry.index, update.index);
                    return Err(Error::Backwards { network: id, from, to });
                }
                entry.mark_received(update.index);
                entry.change(&id, difference, &self.own, &self.withdrawn);
            }
            Kind::Gone(_) => {
                self.networks.remove(&id);
            }
        }

        self.withdrawn.retain(|task| self.networks.values().any(|entry| entry.endpoints.get(task).is_some()));
        Ok(id)
    }

    /// Returns whether this process has received the network, in this session or an earlier one, so that the kernel can
    /// be configured by it.
    pub fn is_received(&self, network: &NetworkId) -> bool {
        self.networks.get(network).is_some_and(|entry| entry.origin == Origin::Received)
    }

    /// Returns whether the present stream has sent the network.
    pub fn is_current(&self, network: &NetworkId) -> bool {
        self.networks.get(network).is_some_and(|entry| entry.is_current)
    }

    /// The store index up to which the entry of a network is complete, or else the index of its last update.
    pub fn index(&self, network: &NetworkId) -> Option<u64> {
        let entry = self.networks.get(network)?;
        let moment = self.moment.filter(|_| entry.is_current);
        Some(moment.map_or(entry.index, |moment| moment.index))
    }

    /// The virtual IPs of a network with their backends.
    pub fn services(&self, network: &NetworkId) -> Services {
        self.networks.get(network).map(|entry| entry.services.clone()).unwrap_or_default()
    }

    pub fn policy(&self, network: &NetworkId) -> Option<&NetworkPolicy> {
        self.networks.get(network)?.policy.desired()
    }

    pub fn own(&self) -> &NodeId {
        &self.own
    }

    pub fn take_departed(&mut self) -> BTreeMap<NetworkId, Departed> {
        self.networks
            .iter_mut()
            .map(|(id, entry)| (id.clone(), std::mem::take(&mut entry.departed)))
            .collect()
    }

    /// The attachments of this node itself.
    pub fn attachments(&self) -> impl Iterator<Item = &NodeAttachment> {
        self.networks.values().filter_map(|entry| entry.nodes.own())
    }

    /// The attachment of this node to the ingress network, with the ports and routes of the mesh.
    pub fn mesh(&self) -> Option<(&NodeAttachment, &MeshDirectory)> {
        let mut attached = self.networks.values().filter_map(|entry| Some((entry.nodes.own()?, &entry.mesh)));
        attached.find(|(attachment, _)| attachment.network.ingress)
    }

    /// Like [`mesh`](Self::mesh), as an earlier process has left it. It has no routes.
    pub fn saved_mesh(&self) -> Option<(&NodeAttachment, &MeshDirectory)> {
        let mut saved = self.networks.values().filter(|entry| entry.origin != Origin::Received);
        saved.find_map(|entry| Some((entry.attachment()?, &entry.mesh)))
    }

    /// Returns whether there are networks, and all of them are as an earlier process has left them in the kernel.
    pub fn is_final_copy(&self) -> bool {
        let is_final = |entry: &Entry| matches!(entry.origin, Origin::Final { .. });
        !self.networks.is_empty() && self.networks.values().all(is_final)
    }

    /// Drops the saved mesh unless a manager has sent it again. Returns its network.
    pub fn drop_saved_mesh(&mut self) -> Option<NetworkId> {
        let network = self.saved_mesh()?.0.network.id.clone();
        self.networks.remove(&network);
        Some(network)
    }

    /// Returns whether this node itself is attached to the network.
    pub fn is_attached(&self, network: &NetworkId) -> bool {
        self.networks.get(network).is_some_and(|entry| entry.attachment().is_some())
    }

    pub fn silent(&self, network: &NetworkId) -> &Silent {
        static NONE: Silent = Silent::new();
        self.networks.get(network).map_or(&NONE, |entry| &entry.silent)
    }

    pub fn set_silent(&mut self, network: &NetworkId, silent: Silent) {
        if let Some(entry) = self.networks.get_mut(network) {
            entry.silent = silent;
            entry.update_backends(&self.own, &self.withdrawn);
        }
    }

    /// Withdraws a task of this node, or lets it serve again. Returns the networks that this changes.
    pub fn set_withdrawn(&mut self, task: &TaskId, is_withdrawn: bool) -> Vec<NetworkId> {
        let has_changed = match is_withdrawn {
            true => self.withdrawn.insert(task.clone()),
            false => self.withdrawn.remove(task),
        };

        let mut changed = Vec::new();
        for (network, entry) in &mut self.networks {
            if has_changed && entry.endpoints.get(task).is_some_and(|endpoint| endpoint.ready) {
                entry.update_backends(&self.own, &self.withdrawn);
                changed.push(network.clone());
            }
        }
        changed
    }

    /// The ready tasks that this node has found dead, once for each of their networks.
    pub fn subtractions(&self) -> Vec<Subtraction> {
        let of_networks = self.networks.iter().flat_map(|(network, entry)| {
            subtraction::list(network, &entry.endpoints, &entry.usable, &entry.silent, &self.withdrawn)
        });
        of_networks.collect()
    }

    /// The endpoints of a network without what this node has subtracted.
    pub fn usable(&self, network: &NetworkId) -> Option<&NetworkEndpoints> {
        self.networks.get(network).map(|entry| &entry.usable)
    }

    /// The endpoints of a network, current or not.
    pub fn endpoints(&self, network: &NetworkId) -> Option<&NetworkEndpoints> {
        self.networks.get(network).map(|entry| &entry.endpoints)
    }

    /// None if the network is not encrypted or its keys were not received yet.
    pub(super) fn encryption(&self, network: &NetworkId) -> Option<&KeysAndMembers> {
        self.networks.get(network)?.encryption.as_ref()
    }

    /// The endpoints of a network that are on other nodes.
    pub fn peers(&self, network: &NetworkId) -> Peers {
        self.networks.get(network).map(|entry| entry.peers.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
