//! The directory's entry for one network, and the peers and backends that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use netdriver::{PeerKey, Peers, Services};
use prost::Message;
use proto::model::{NetworkId, NodeId, TaskId};
use proto::network::{self as wire, Moment, NetworkDifference, NetworkDirectory};

use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};
use crate::network::attached_nodes::{AttachedNodes, NodeAttachment};
use crate::network::encryption::KeysAndMembers;
use crate::network::mesh_ports::MeshDirectory;
use crate::network::policy::PolicyDirectory;
use crate::network::service_backends;
use crate::network::subtraction::{self, Silent};

pub type Departed = BTreeMap<IpAddr, Arc<Endpoint>>;

/// The part of an entry that is saved for the next process of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedEntry {
    pub index: u64,
    /// None if a manager cannot continue from this entry and has to send everything.
    pub moment: Option<Moment>,
    pub endpoints: NetworkEndpoints,
    /// The encoded [`NetworkDifference`] with this node's attachment and the ports. Empty unless it is in the mesh.
    pub mesh: Vec<u8>,
    /// The process saved the entry as it stopped, so the kernel has nothing newer.
    pub is_final: bool,
}

/// Where the contents of an entry come from.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Origin {
    /// This process has received an update.
    #[default]
    Received,
    /// An earlier process saved it as it stopped, with this node's attachment to the mesh.
    Final { mesh: Option<NodeAttachment> },
    /// An earlier process saved it and kept running, so the kernel may have later updates.
    Outdated,
}

#[derive(Debug, Default)]
pub(super) struct Entry {
    /// The store index of the last update.
    pub index: u64,
    /// The present stream has sent an update.
    pub is_current: bool,
    pub origin: Origin,
    /// The moment up to which an earlier stream had sent everything; unused while the entry is current.
    pub moment: Option<Moment>,
    pub endpoints: NetworkEndpoints,
    pub silent: Silent,
    pub usable: NetworkEndpoints,
    pub nodes: AttachedNodes,
    pub mesh: MeshDirectory,
    pub policy: PolicyDirectory,
    /// The endpoints that have ended since their flows were last collected.
    pub departed: Departed,
    /// The endpoints on other nodes, and those nodes themselves.
    pub peers: Peers,
    /// The virtual IPs with their backends.
    pub services: Services,
    /// Only of an encrypted network that has keys.
    pub encryption: Option<KeysAndMembers>,
}

impl Entry {
    pub fn mark_received(&mut self, index: u64) {
        self.index = index;
        self.is_current = true;
        self.origin = Origin::Received;
    }

    /// Returns whether a change applies to this entry. `since` is 0 for a change of the last update in the same stream,
    /// or the index of the moment up to which an earlier stream had sent everything.
    pub fn continues_at(&self, since: u64) -> bool {
        match since {
            0 => self.is_current,
            since => !self.is_current && self.moment.is_some_and(|moment| moment.index == since),
        }
    }

    pub fn replace_all(
        &mut self,
        id: &NetworkId,
        directory: NetworkDirectory,
        own: &NodeId,
        withdrawn: &BTreeSet<TaskId>,
    ) {
        let everything = NetworkDifference {
            set_endpoints: directory.endpoints,
            set_virtual_ips: directory.virtual_ips,
            set_nodes: directory.nodes,
            set_ports: directory.ports,
            set_policies: directory.policies,
            default_policy: Some(directory.default_policy),
            network: directory.network,
            proxy_settings: directory.proxy_settings,
            encryption: directory.encryption,
            ..NetworkDifference::default()
        };
        self.nodes.clear(&mut self.peers);
        self.mesh = MeshDirectory::default();
        self.policy = PolicyDirectory::default();
        self.encryption = None;

        let endpoints = self.take_in(id, NetworkEndpoints::default(), everything, own);
        self.replace(endpoints, own, withdrawn);
    }

    pub fn change(
        &mut self,
        id: &NetworkId,
        difference: NetworkDifference,
        own: &NodeId,
        withdrawn: &BTreeSet<TaskId>,
    ) {
        let endpoints = self.take_in(id, self.endpoints.clone(), difference, own);
        self.replace(endpoints, own, withdrawn);
    }

    /// Applies a difference to all but the entry's endpoints, and returns `endpoints` with it.
    fn take_in(
        &mut self,
        id: &NetworkId,
        mut endpoints: NetworkEndpoints,
        mut difference: NetworkDifference,
        own: &NodeId,
    ) -> NetworkEndpoints {
        if let Some(wire) = difference.encryption.take() {
            self.encryption = read_encryption(id, wire);
        }
        self.mesh.change(&difference);
        self.policy.change(&difference);
        self.nodes.change(&difference, own, &mut self.peers);

        endpoints.change(id, difference);
        endpoints
    }

    /// Costs as much as there are differences between the old and the new endpoints.
    fn replace(&mut self, endpoints: NetworkEndpoints, own: &NodeId, withdrawn: &BTreeSet<TaskId>) {
        let before = std::mem::replace(&mut self.endpoints, endpoints);
        for EndpointChange { task, old, new } in self.endpoints.changes_since(&before) {
            if let (Some(old), None) = (old, new) {
                self.departed.extend(old.peer.addresses.iter().map(|address| (*address, old.clone())));
            }
            let key = PeerKey::new(task.as_str());
            match new.filter(|endpoint| endpoint.node != *own) {
                Some(endpoint) => _ = self.peers.insert(key, endpoint.peer.clone()),
                None => _ = self.peers.remove(&key),
            }
        }
        self.policy.update(&self.endpoints, own);
        self.update_backends(own, withdrawn);
    }

    pub fn update_backends(&mut self, own: &NodeId, withdrawn: &BTreeSet<TaskId>) {
        let usable = subtraction::apply(&self.endpoints, &self.silent, withdrawn);
        let before = std::mem::replace(&mut self.usable, usable);

        service_backends::update(&mut self.services, &before, &self.usable, own);
        if self.attachment().is_some() {
            self.mesh.update(&self.usable, own);
        }
    }

    /// The attachment of this node itself, as received or as saved.
    pub fn attachment(&self) -> Option<&NodeAttachment> {
        match &self.origin {
            Origin::Final { mesh } => mesh.as_ref(),
            Origin::Received | Origin::Outdated => self.nodes.own(),
        }
    }

    /// Keys, other attached nodes, routes and policies are left out, so a manager has to send a network that has them
    /// completely.
    pub fn to_save(&self, moment: Option<Moment>, is_stopping: bool) -> SavedEntry {
        let is_whole = self.encryption.is_none()
            && self.nodes.is_empty()
            && self.mesh.is_empty()
            && self.policy.desired().is_none();
        SavedEntry {
            index: self.index,
            moment: moment.filter(|_| is_whole),
            endpoints: self.endpoints.clone(),
            mesh: self.mesh_to_save(),
            is_final: is_stopping && self.origin != Origin::Outdated,
        }
    }

    pub fn restore(&mut self, saved: SavedEntry, own: &NodeId, withdrawn: &BTreeSet<TaskId>) {
        self.index = saved.index;
        self.moment = saved.moment;
        self.origin = Origin::Outdated;

        if saved.is_final {
            let mesh = NetworkDifference::decode(&*saved.mesh).unwrap_or_default();
            self.mesh.change(&mesh);
            self.origin = Origin::Final { mesh: NodeAttachment::from_saved(&mesh) };
        }
        self.replace(saved.endpoints, own, withdrawn);
    }

    fn mesh_to_save(&self) -> Vec<u8> {
        let Some(attachment) = self.attachment() else { return Vec::new() };
        NetworkDifference { set_ports: self.mesh.to_wire(), ..attachment.to_wire() }.encode_to_vec()
    }
}

/// None if the keys cannot be used. Then the network waits, as it does before it has keys.
fn read_encryption(network: &NetworkId, wire: wire::Encryption) -> Option<KeysAndMembers> {
    let encryption = KeysAndMembers::from_wire(network, wire);
    let warn = |reason: &String| tracing::warn!(%network, reason, "cannot use the keys of the directory");
    encryption.inspect_err(warn).ok()
}
