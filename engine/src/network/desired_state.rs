//! Derives the networking that the kernel should have from the sandboxes that clients want and the network directory.
//!
//! Pure. Also decides which parts of the kernel may be changed. After a restart of this process, a network stays as the
//! kernel has it until a manager has sent its directory: with an empty directory, its tasks would lose all connections.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use netdriver::{
    Desired, Encryption, LocalNetwork, LocalNetworks, Mesh, MeshMember, NetworkKey, Overlay, SandboxKey,
};
use proto::model::{NetworkId, NodeId};
use proxy::Routes;

use super::attached_nodes::NodeAttachment;
use super::directory::Directory;
use super::encryption::Memberships;
use super::mesh_ports::MeshDirectory;
use crate::network_config::{NetworkConfig, SwarmNetwork, network_key};
use crate::owner::Owner;

/// This node's end of all VXLAN tunnels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Underlay {
    /// The source address of the tunnels, which a device of the host has.
    pub local: IpAddr,
    /// The address to which other nodes send, if a router translates it to `local`.
    pub advertised: Option<IpAddr>,
    /// The UDP port of the tunnels.
    pub port: u16,
}

impl Underlay {
    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let (local, port) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
        Some(Self { local, port, advertised: words.next().map(str::parse).transpose().ok()? })
    }
}

impl fmt::Display for Underlay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.local, self.port)?;
        self.advertised.map_or(Ok(()), |advertised| write!(f, " {advertised}"))
    }
}

/// Most sandboxes in one reconciliation. Their tasks start when it ends, so of many tasks that start at once the first
/// ones do not wait for the last. `netdriver` works on as many side by side.
const MAX_SANDBOXES: usize = 16;

#[derive(Debug)]
pub(super) struct DesiredState {
    /// None before the first session of this node.
    pub underlay: Option<Underlay>,
    pub directory: Directory,
    pub memberships: Memberships,
    /// The owners whose sandboxes are all known, so that their others can be removed.
    pub adopted: BTreeSet<Owner>,
    /// An earlier process has attached this node to a network, and no manager has said yet whether it still is.
    pub has_unknown_attachment: bool,
    /// The local networks that exist also without a sandbox.
    pub kept: BTreeMap<NetworkKey, Arc<LocalNetwork>>,
    sandboxes: BTreeMap<SandboxKey, NetworkConfig>,
}

impl Default for DesiredState {
    /// Without a swarm the node has no id, and no directory that would need one.
    fn default() -> Self {
        Self {
            underlay: None,
            directory: Directory::new("".into()),
            memberships: Memberships::new("".into()),
            adopted: BTreeSet::new(),
            has_unknown_attachment: false,
            kept: BTreeMap::new(),
            sandboxes: BTreeMap::new(),
        }
    }
}

impl DesiredState {
    /// Empties the directory and the memberships in encrypted networks. `own` is the id of this node.
    pub fn reset_overlays(&mut self, own: NodeId, underlay: Option<Underlay>) {
        (self.directory, self.memberships) = (Directory::new(own.clone()), Memberships::new(own));
        (self.underlay, self.has_unknown_attachment) = (underlay, false);
    }

    /// Returns the earlier configuration of the sandbox.
    pub fn insert(&mut self, sandbox: SandboxKey, network: NetworkConfig) -> Option<NetworkConfig> {
        self.sandboxes.insert(sandbox, network)
    }

    pub fn remove(&mut self, sandbox: &SandboxKey) {
        self.sandboxes.remove(sandbox);
    }

    /// Makes all sandboxes and networks of the owner strays, which the next reconciliation removes.
    pub fn remove_all(&mut self, owner: Owner) {
        self.forget(owner);
        self.adopted.insert(owner);
        if owner == Owner::SwarmTask {
            self.directory.clear();
            self.has_unknown_attachment = false;
        }
    }

    /// Forgets the owner's sandboxes. The kernel keeps them until the owner's next adoption.
    pub fn forget(&mut self, owner: Owner) {
        self.sandboxes.retain(|key, _| !owner.has(key.as_str()));
        // The users' side also keeps the networks of node-local drivers, whose devices the tasks still need.
        if owner == Owner::User {
            self.kept.clear();
        }
        self.adopted.remove(&owner);
    }

    /// Returns whether an owner has finished its adoption. Before that, the whole node is not audited.
    pub fn is_any_adopted(&self) -> bool {
        !self.adopted.is_empty()
    }

    pub fn sandboxes(&self) -> impl Iterator<Item = &SandboxKey> {
        self.sandboxes.keys()
    }

    pub fn sandbox(&self, sandbox: &SandboxKey) -> Option<&NetworkConfig> {
        self.sandboxes.get(sandbox)
    }

    /// The networks that this node and its tasks use.
    pub fn networks(&self) -> BTreeMap<&NetworkId, &SwarmNetwork> {
        self.used_networks().map(|network| (&network.id, network)).collect()
    }

    /// The network of each attachment.
    fn used_networks(&self) -> impl Iterator<Item = &SwarmNetwork> {
        let own = self.directory.attachments().map(|attachment| &*attachment.network);
        let of_tasks = self.sandboxes.values().flat_map(NetworkConfig::all_attachments);
        own.chain(of_tasks.map(|attachment| &*attachment.network))
    }

    /// The number of sandboxes that balance connections to the network's services.
    pub fn load_balancers_on(&self, network: &NetworkId) -> usize {
        let attachments = self.sandboxes.values().flat_map(|sandbox| &sandbox.attachments);
        attachments.filter(|attachment| attachment.network.id == *network).count()
    }

    pub fn is_used(&self, network: &NetworkId) -> bool {
        self.network(network).is_some()
    }

    pub fn network(&self, id: &NetworkId) -> Option<&SwarmNetwork> {
        self.used_networks().find(|network| network.id == *id)
    }

    /// Returns whether the whole node may be changed, since every network in use is known.
    pub fn is_complete(&self) -> bool {
        let networks = self.networks();
        let are_known = networks.values().all(|network| self.is_known(network));
        are_known && !self.has_unknown_attachment && (self.underlay.is_some() || networks.is_empty())
    }

    /// Returns whether the managers have sent everything that is needed to create the network.
    fn is_known(&self, network: &SwarmNetwork) -> bool {
        let directory = &self.directory;
        directory.is_received(&network.id)
            && (!network.encrypted || directory.encryption(&network.id).is_some())
    }

    /// Returns whether other nodes can send encrypted packets to this one. It is always true if the network is not
    /// encrypted.
    pub fn is_announced(&self, network: &SwarmNetwork) -> bool {
        let is_announced = |keys| self.memberships.is_announced(&network.id, keys);
        !network.encrypted || self.directory.encryption(&network.id).is_some_and(is_announced)
    }

    /// Returns whether the network can be configured in the kernel, or removed from it.
    pub fn can_apply_network(&self, network: &NetworkId) -> bool {
        match self.network(network) {
            Some(used) => self.is_known(used) && self.underlay.is_some(),
            None => !self.has_unknown_attachment,
        }
    }

    /// Returns whether the task's sandbox can be created, or removed. It is created together with its networks.
    pub fn can_apply_sandbox(&self, sandbox: &SandboxKey) -> bool {
        self.sandboxes
            .get(sandbox)
            .is_none_or(|sandbox| sandbox.networks().all(|id| self.can_apply_network(id)))
    }

    pub fn to_netdriver(&self) -> Desired {
        let Some(underlay) = self.underlay else {
            // The published ports of a user's sandbox stay, although it cannot be changed while it is on an overlay.
            let sandboxes = self.sandboxes.iter();
            let sandboxes = sandboxes
                .filter(|(_, sandbox)| sandbox.local.is_some() || sandbox.networks().next().is_none());
            let sandboxes = sandboxes.map(|(id, sandbox)| (id.clone(), sandbox.to_sandbox())).collect();
            return Desired { networks: BTreeMap::new(), sandboxes, mesh: self.mesh(), local: self.local() };
        };
        let networks = self.networks();
        let networks = networks
            .values()
            .filter_map(|network| Some((network_key(&network.id), self.overlay(network, underlay)?.into())));
        let sandboxes = self.sandboxes.iter().map(|(id, sandbox)| (id.clone(), sandbox.to_sandbox()));
        Desired {
            networks: networks.collect(),
            sandboxes: sandboxes.collect(),
            mesh: self.mesh(),
            local: self.local(),
        }
    }

    fn local(&self) -> LocalNetworks {
        let mut networks = self.kept.clone();
        let attachments = self.sandboxes.values().flat_map(NetworkConfig::local_attachments);
        networks.extend(attachments.map(|attachment| (attachment.network.key(), attachment.network.clone())));
        LocalNetworks { networks, is_complete: self.adopted.contains(&Owner::User) }
    }

    /// `None` while it is not known whether this node is an entry node.
    pub fn routes(&self) -> Option<Routes> {
        (self.mesh() != Mesh::Unknown)
            .then(|| self.directory.mesh().map(|(_, mesh)| mesh.routes().clone()).unwrap_or_default())
    }

    fn mesh(&self) -> Mesh {
        if self.has_unknown_attachment || !self.adopted.contains(&Owner::SwarmTask) {
            return Mesh::Unknown;
        }
        let Some((attachment, mesh)) = self.directory.mesh() else { return Mesh::Absent };
        if self.can_apply_network(&attachment.network.id) {
            membership(attachment, mesh)
        } else {
            Mesh::Unknown
        }
    }

    /// The input of [`ensure_backends`](crate::kernel::Kernel::ensure_backends), from the directory of an earlier
    /// process. `None` if that lacks a network which is in use.
    pub fn saved_backends(&self) -> Option<Desired> {
        if self.used_networks().any(|network| self.directory.endpoints(&network.id).is_none()) {
            return None;
        }

        let mut desired = self.to_netdriver();
        if let Some((attachment, mesh)) = self.directory.saved_mesh() {
            let overlay = self.overlay(&attachment.network, self.underlay?)?;
            desired.networks.insert(network_key(&attachment.network.id), overlay.into());
            desired.mesh = membership(attachment, mesh);
        }
        self.underlay.map(|_| desired)
    }

    fn overlay(&self, network: &SwarmNetwork, underlay: Underlay) -> Option<Overlay> {
        let encryption = || {
            let received = self.directory.encryption(&network.id)?;
            self.memberships.desired(&network.id, received)
        };
        Some(Overlay {
            vni: network.vni()?,
            port: underlay.port,
            local: underlay.local,
            advertised: underlay.advertised,
            subnets: network.subnets.clone(),
            mtu: network.mtu,
            internal: network.internal,
            ingress: network.ingress,
            multicast: network.multicast,
            floating_addresses: network.object.as_ref().is_some_and(|object| object.has_floating_addresses()),
            // A network without keys is not configured yet. If it were, it must not be created without encryption.
            encryption: network.encrypted.then(|| encryption().unwrap_or_else(Encryption::without_keys)),
            peers: self.directory.peers(&network.id),
            services: self.directory.services(&network.id),
            policy: self.directory.policy(&network.id).cloned(),
        })
    }
}

fn membership(attachment: &NodeAttachment, mesh: &MeshDirectory) -> Mesh {
    let [IpAddr::V4(address), ..] = attachment.addresses[..] else { return Mesh::Absent };
    Mesh::Member(MeshMember {
        network: network_key(&attachment.network.id),
        address,
        ports: mesh.ports().clone(),
    })
}

/// The parts of the kernel's networking that may differ from the desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Dirty {
    /// The whole node, including what no task of it uses.
    pub all: bool,
    pub networks: BTreeSet<NetworkId>,
    /// Tasks whose sandboxes are to be created or removed.
    pub sandboxes: BTreeSet<SandboxKey>,
    /// The set of local networks has changed.
    pub local_networks: bool,
}

impl Dirty {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn covers_network(&self, network: &NetworkId) -> bool {
        self.all || self.networks.contains(network)
    }

    pub fn covers_sandbox(&self, sandbox: &SandboxKey) -> bool {
        self.all || self.sandboxes.contains(sandbox)
    }

    /// Takes out the parts that can be applied now.
    pub fn take_applicable(&mut self, desired: &DesiredState) -> Self {
        if self.all && desired.is_complete() {
            return std::mem::take(self);
        }
        let networks: BTreeSet<_> =
            self.networks.extract_if(.., |id| desired.can_apply_network(id)).collect();
        let sandboxes = self.sandboxes.extract_if(.., |sandbox| desired.can_apply_sandbox(sandbox));
        let sandboxes = sandboxes.take(MAX_SANDBOXES).collect();
        Self { all: false, networks, sandboxes, local_networks: std::mem::take(&mut self.local_networks) }
    }

    pub fn append(&mut self, mut other: Self) {
        self.all |= other.all;
        self.local_networks |= other.local_networks;
        self.networks.append(&mut other.networks);
        self.sandboxes.append(&mut other.sandboxes);
    }
}
