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

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use netdriver::{NetworkPolicy, PeerKey, Peers, Services};
use prost::Message;
use proto::model::{NetworkId, NodeId, TaskId};
use proto::network::network_update::Kind;
use proto::network::{self as wire, Known, Moment, NetworkDifference, NetworkUpdate};

use super::attached_nodes::{AttachedNodes, NodeAttachment};
use super::encryption::KeysAndMembers;
use super::mesh_ports::MeshDirectory;
use super::policy::PolicyDirectory;
use super::service_backends;
use super::subtraction::{self, Silent, Subtraction};
use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};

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
enum Origin {
    /// This process has received an update.
    #[default]
    Received,
    /// An earlier process saved it as it stopped, with this node's attachment to the mesh.
    Final { mesh: Option<NodeAttachment> },
    /// An earlier process saved it and kept running, so the kernel may have later updates.
    Outdated,
}

#[derive(Debug, Default)]
struct Entry {
    /// The store index of the last update.
    index: u64,
    /// The present stream has sent an update.
    is_current: bool,
    origin: Origin,
    /// The moment up to which an earlier stream had sent everything; unused while the entry is current.
    moment: Option<Moment>,
    endpoints: NetworkEndpoints,
    silent: Silent,
    usable: NetworkEndpoints,
    nodes: AttachedNodes,
    mesh: MeshDirectory,
    policy: PolicyDirectory,
    /// The endpoints that have ended since their flows were last collected.
    departed: Departed,
    /// The endpoints on other nodes, and those nodes themselves.
    peers: Peers,
    /// The virtual IPs with their backends.
    services: Services,
    /// Only of an encrypted network that has keys.
    encryption: Option<KeysAndMembers>,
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
        let entry = self.networks.entry(network).or_default();
        entry.index = saved.index;
        entry.moment = saved.moment;
        entry.origin = Origin::Outdated;

        if saved.is_final {
            let mesh = NetworkDifference::decode(&*saved.mesh).unwrap_or_default();
            entry.mesh.change(&mesh);
            entry.origin = Origin::Final { mesh: NodeAttachment::from_saved(&mesh) };
        }
        entry.replace(saved.endpoints, &self.own, &self.withdrawn);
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

    /// The entries to save. Keys, other attached nodes, routes and policies are left out, so a manager has to send a network
    /// that has them completely.
    pub fn to_save(&self, is_stopping: bool) -> impl Iterator<Item = (&NetworkId, SavedEntry)> {
        self.networks.iter().map(move |(network, entry)| {
            let moment = self
                .moment_of(entry)
                .filter(|_| entry.encryption.is_none() && entry.nodes.is_empty() && entry.mesh.is_empty())
                .filter(|_| entry.policy.desired().is_none());
            let saved = SavedEntry {
                index: entry.index,
                moment,
                endpoints: entry.endpoints.clone(),
                mesh: entry.mesh_to_save(),
                is_final: is_stopping && entry.origin != Origin::Outdated,
            };
            (network, saved)
        })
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
                let everything = NetworkDifference {
                    set_endpoints: directory.endpoints,
                    set_virtual_ips: directory.virtual_ips,
                    set_nodes: directory.nodes,
                    set_ports: directory.ports,
                    set_policies: directory.policies,
                    default_policy: Some(directory.default_policy),
                    network: directory.network,
                    proxy_settings: directory.proxy_settings,
                    ..NetworkDifference::default()
                };
                let entry = self.networks.entry(id.clone()).or_default();
                entry.nodes.clear(&mut entry.peers);
                (entry.mesh, entry.policy) = Default::default();
                entry.policy.change(&everything);
                entry.mesh.change(&everything);
                entry.nodes.change(&everything, &self.own, &mut entry.peers);
                let mut endpoints = NetworkEndpoints::default();
                endpoints.change(&id, everything);
                entry.mark_received(update.index);
                entry.encryption = directory.encryption.and_then(|wire| read_encryption(&id, wire));
                entry.replace(endpoints, &self.own, &self.withdrawn);
            }
            Kind::Difference(difference) => {
                let entry = self.networks.get_mut(&id).filter(|entry| entry.continues_at(difference.since));
                let entry = entry.ok_or_else(|| Error::Discontinuous(id.clone()))?;
                if update.index < entry.index {
                    let (from, to) = (entry.index, update.index);
                    return Err(Error::Backwards { network: id, from, to });
                }
                entry.mark_received(update.index);
                if let Some(wire) = difference.encryption.clone() {
                    entry.encryption = read_encryption(&id, wire);
                }
                entry.mesh.change(&difference);
                entry.policy.change(&difference);
                entry.nodes.change(&difference, &self.own, &mut entry.peers);
                let mut endpoints = entry.endpoints.clone();
                endpoints.change(&id, difference);
                entry.replace(endpoints, &self.own, &self.withdrawn);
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

impl Entry {
    fn mark_received(&mut self, index: u64) {
        self.index = index;
        self.is_current = true;
        self.origin = Origin::Received;
    }

    /// Returns whether a change applies to this entry. `since` is 0 for a change of the last update in the same stream,
    /// or the index of the moment up to which an earlier stream had sent everything.
    fn continues_at(&self, since: u64) -> bool {
        match since {
            0 => self.is_current,
            since => !self.is_current && self.moment.is_some_and(|moment| moment.index == since),
        }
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

    fn update_backends(&mut self, own: &NodeId, withdrawn: &BTreeSet<TaskId>) {
        let usable = subtraction::apply(&self.endpoints, &self.silent, withdrawn);
        let before = std::mem::replace(&mut self.usable, usable);

        service_backends::update(&mut self.services, &before, &self.usable, own);
        if self.attachment().is_some() {
            self.mesh.update(&self.usable, own);
        }
    }

    /// The attachment of this node itself, as received or as saved.
    fn attachment(&self) -> Option<&NodeAttachment> {
        match &self.origin {
            Origin::Final { mesh } => mesh.as_ref(),
            Origin::Received | Origin::Outdated => self.nodes.own(),
        }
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

#[cfg(test)]
mod tests {
    use proto::network::{Gone, NetworkDirectory};
    use wire::{Endpoint, VirtualIp};

    use super::*;
    use crate::endpoints::NameOwner;

    fn endpoint(task: &str, node: &str, vtep: &str) -> Endpoint {
        Endpoint {
            task_id: task.into(),
            node_id: node.into(),
            vtep: vtep.into(),
            mac: vec![2, 0x42, 10, 0, 9, 3],
            addresses: vec!["10.0.9.3".into()],
            ..Endpoint::default()
        }
    }

    fn update(index: u64, kind: Kind) -> NetworkUpdate {
        NetworkUpdate { network_id: "net".into(), index, kind: Some(kind), ..Default::default() }
    }

    fn complete(endpoints: Vec<Endpoint>) -> Kind {
        Kind::Complete(NetworkDirectory { endpoints, ..NetworkDirectory::default() })
    }

    fn keys(directory: &Directory) -> Vec<String> {
        let peers = directory.peers(&"net".into());
        peers.keys().map(ToString::to_string).collect()
    }

    #[test]
    fn peers_exclude_local_and_invalid_endpoints() {
        let mut directory = Directory::new("n1".into());
        let endpoints =
            vec![endpoint("a", "n1", "192.0.2.1"), endpoint("b", "n2", "192.0.2.2"), endpoint("c", "n3", "")];
        directory.apply(update(5, complete(endpoints))).unwrap();
        assert_eq!(keys(&directory), ["b"]);
        let difference = NetworkDifference {
            set_endpoints: vec![endpoint("d", "n3", "192.0.2.3")],
            removed_endpoints: vec!["b".into()],
            ..NetworkDifference::default()
        };
        directory.apply(update(6, Kind::Difference(difference.clone()))).unwrap();
        assert_eq!(keys(&directory), ["d"]);
        let back = directory.apply(update(4, Kind::Difference(difference))).unwrap_err();
        assert_eq!(back, Error::Backwards { network: "net".into(), from: 6, to: 4 });
        directory.apply(update(7, Kind::Gone(Gone {}))).unwrap();
        assert!(!directory.is_received(&"net".into()));
    }

    fn moment(index: u64) -> Moment {
        Moment { index, mark: 7 }
    }

    #[test]
    fn a_new_stream_continues_from_the_last_moment() {
        let mut directory = Directory::new("n1".into());
        directory.apply(update(6, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
        directory.advance(Some(moment(5)));
        assert_eq!(directory.index(&"net".into()), Some(5), "later changes may be missing");
        directory.start_stream();
        let known = Known { network_id: "net".into(), moment: Some(moment(5)) };
        assert_eq!((directory.highest_index(), directory.known()), (6, vec![known]));
        let since = |since| {
            let set_endpoints = vec![endpoint("c", "n3", "192.0.2.3")];
            Kind::Difference(NetworkDifference { set_endpoints, since, ..NetworkDifference::default() })
        };
        for wrong in [0, 4] {
            let refused = directory.apply(update(9, since(wrong)));
            assert_eq!(refused, Err(Error::Discontinuous("net".into())));
        }
        let back = Error::Backwards { network: "net".into(), from: 6, to: 5 };
        assert_eq!(directory.apply(update(5, since(5))), Err(back));
        directory.apply(update(9, since(5))).unwrap();
        directory.advance(Some(moment(9)));
        assert!(directory.is_current(&"net".into()));
        assert_eq!(keys(&directory), ["b", "c"]);
        assert!(
            directory.apply(update(10, since(5))).is_err(),
            "only the first change continues an earlier stream"
        );
        directory.require_complete();
        directory.start_stream();
        assert_eq!((directory.highest_index(), directory.known()), (9, vec![]));
    }

    #[test]
    fn a_restored_entry_serves_names_and_can_be_continued() {
        let mut before = Directory::new("n1".into());
        before.apply(update(6, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
        before.advance(Some(moment(6)));
        let mut directory = Directory::new("n1".into());
        for (network, saved) in before.to_save(false) {
            directory.restore(network.clone(), saved);
        }
        let network = "net".into();
        assert!(!directory.is_received(&network) && !directory.is_current(&network));
        assert_eq!(directory.endpoints(&network), before.endpoints(&network));
        assert_eq!(directory.known(), before.known());
        let since = NetworkDifference { since: 6, ..NetworkDifference::default() };
        directory.apply(update(8, Kind::Difference(since))).unwrap();
        assert!(directory.is_received(&network) && keys(&directory) == ["b"]);
    }

    #[test]
    fn an_address_can_move_within_one_change_and_invalid_entries_are_skipped() {
        let mut directory = Directory::new("n1".into());
        let vip = |address: &str| VirtualIp {
            service_id: "s1".into(),
            service_name: "web".into(),
            addresses: vec![address.into()],
            ..VirtualIp::default()
        };
        let all = NetworkDirectory {
            endpoints: vec![endpoint("b", "n2", "192.0.2.2")],
            virtual_ips: vec![vip("10.0.9.2")],
            ..NetworkDirectory::default()
        };
        directory.apply(update(5, Kind::Complete(all))).unwrap();
        let difference = NetworkDifference {
            set_endpoints: vec![endpoint("a", "n2", "192.0.2.2")],
            removed_endpoints: vec!["b".into()],
            set_virtual_ips: vec![vip("nonsense")],
            ..NetworkDifference::default()
        };
        directory.apply(update(6, Kind::Difference(difference))).unwrap();
        let endpoints = directory.endpoints(&"net".into()).unwrap();
        assert_eq!(endpoints.address_owner([10, 0, 9, 3].into()), Some(&NameOwner::Task("a".into())));
        assert_eq!((endpoints.virtual_ips().count(), endpoints.name_owners("web").count()), (0, 0));
    }

    #[test]
    fn without_a_moment_a_new_stream_must_send_everything() {
        let mut directory = Directory::new("n1".into());
        directory.apply(update(5, complete(vec![endpoint("b", "n2", "192.0.2.2")]))).unwrap();
        directory.start_stream();
        assert_eq!(keys(&directory), ["b"], "the kernel is still configured by it");
        assert!(!directory.is_current(&"net".into()));
        let difference = Kind::Difference(NetworkDifference::default());
        assert_eq!(directory.apply(update(9, difference)), Err(Error::Discontinuous("net".into())));
        directory.apply(update(3, complete(vec![]))).unwrap();
        assert!(directory.is_current(&"net".into()) && keys(&directory).is_empty());
    }
}
