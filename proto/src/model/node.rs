//! Nodes: machines of the swarm.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;

use super::{
    Annotations, Attachment, CONDITIONS_LABEL, ContainerId, GenericResource, INGRESS_LABEL, Labels, Meta,
    NetworkId, NodeConditions, NodeId, TakenPort, WireguardNode,
};
use crate::capabilities::{self, Capabilities, Capability};

/// Engine label by which a node names the address of its VXLAN tunnel end point, where it is not the address
/// from which the node reaches the managers.
pub const VTEP_LABEL: &str = "swarm.data-path-addr";

/// Engine label with the address of the node's own device from which its tunnels begin. NAT may hide it from the managers.
pub const LOCAL_ADDR_LABEL: &str = "swarm.local-addr";

/// Engine label with the MTU of the device below the node's VXLAN tunnels.
pub const MTU_LABEL: &str = "swarm.mtu";

/// The engine label of a node whose tasks reach the outside over IPv6.
pub const IPV6_EGRESS_LABEL: &str = "swarm.ipv6-egress";

/// The engine label with the node's `--metrics-addr`.
pub const METRICS_LABEL: &str = "swarm.metrics-addr";

/// The engine label with the node's `--listen-addr`, unless it listens on all addresses and the default port.
pub const LISTEN_LABEL: &str = "swarm.listen-addr";

/// Engine label with the destinations of the node's own routes, separated by commas. The allocator chooses no subnet
/// that overlaps with them.
pub const ROUTES_LABEL: &str = "swarm.routes";

/// Engine label that says what the node's kernel lacks for encrypted networks; empty if it lacks nothing.
pub const ENCRYPTION_LABEL: &str = "swarm.encryption-lacks";

/// Engine label that a node has, with the value `false`, if its kernel lacks IPv6.
pub const IPV6_LABEL: &str = "swarm.ipv6";

/// Engine label that a node has, with the value `true`, if SELinux confines its containers.
pub const SELINUX_LABEL: &str = "swarm.selinux";

/// Engine label with a random id of the machine on which the node runs, for as long as the machine is up. A copy of the
/// node on another machine has another id.
pub const MACHINE_LABEL: &str = "swarm.machine";

/// Engine label that a node has, with the value `true`, from the beginning of its machine's shutdown until its next start.
pub const SHUTDOWN_LABEL: &str = "swarm.shutting-down";

#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub id: NodeId,
    pub meta: Meta,
    pub spec: NodeSpec,
    /// The description that the node has reported; `None` before its first session.
    pub description: Option<NodeDescription>,
    pub status: NodeStatus,
    /// Present while the node is a member of the Raft group.
    pub manager: Option<ManagerStatus>,
    pub certificate: Certificate,
    /// The present role; `spec.desired_role` is the one that the user wants.
    pub role: Role,
    /// The networks on which the node itself is, with or without a task.
    pub attachments: Vec<Attachment>,
    /// The published ports that programs of the node have, as it has reported them.
    pub taken_ports: Vec<TakenPort>,
    /// The node has not listed its volumes since the swarm was restored.
    pub owes_inventory: bool,
    /// The containers of the node's users on attachable networks, the oldest first.
    pub containers: Vec<Arc<ContainerAttachment>>,
    /// Present if the node has registered with the WireGuard underlay.
    pub wireguard: Option<Arc<WireguardNode>>,
}

/// A container that a user runs, on one attachable network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerAttachment {
    pub id: ContainerId,
    pub name: String,
    pub hostname: String,
    pub attachment: Attachment,
    /// The addresses of the attachment that the node has asked for.
    pub chosen_addresses: Vec<IpAddr>,
}

impl ContainerAttachment {
    pub const fn network(&self) -> &NetworkId {
        &self.attachment.network
    }
}

impl Node {
    /// The largest number of routes that a node reports. More would only come from a faulty node, and are not read.
    pub const MAX_ROUTES: usize = 64;

    /// The address to which other nodes send VXLAN packets for the node's tasks (RFC 7348).
    pub fn vtep(&self) -> Option<IpAddr> {
        self.wireguard.as_ref().map(|own| own.address.into()).or_else(|| self.data_path_addr())
    }

    /// The address of the machine for the traffic of tasks.
    pub fn data_path_addr(&self) -> Option<IpAddr> {
        let named = self.description.as_ref().and_then(|d| d.engine.labels.get(VTEP_LABEL));
        named.unwrap_or(&self.status.addr).parse().ok()
    }

    /// The addresses other than its VTEP from which the node's VXLAN packets may arrive. A neighbour sees the node's own
    /// address, and a node beyond a NAT router sees the one that the managers see.
    pub fn tunnel_sources(&self) -> Vec<String> {
        let known = self.local_addr().into_iter().chain(self.status.addr.parse().ok());
        let others = known
            .filter(|addr| self.wireguard.is_none() && !addr.is_loopback() && Some(*addr) != self.vtep());
        BTreeSet::from_iter(others).iter().map(IpAddr::to_string).collect()
    }

    pub fn local_addr(&self) -> Option<IpAddr> {
        self.engine_label(LOCAL_ADDR_LABEL)?.parse().ok()
    }

    /// The MTU below the node's tunnels, if it has reported one.
    pub fn mtu(&self) -> Option<u32> {
        self.engine_label(MTU_LABEL)?.parse().ok()
    }

    pub fn has_selinux(&self) -> bool {
        self.engine_label(SELINUX_LABEL) == Some("true")
    }

    pub fn has_ipv6_egress(&self) -> bool {
        self.engine_label(IPV6_EGRESS_LABEL).is_some()
    }

    /// The address at which other machines can read the node's metrics.
    pub fn metrics_addr(&self) -> Option<SocketAddr> {
        let mut addr: SocketAddr = self.engine_label(METRICS_LABEL)?.parse().ok()?;
        if addr.ip().is_unspecified() {
            let host = self.manager.as_ref().map_or(self.status.addr.as_str(), |manager| manager.host());
            addr.set_ip(host.parse().ok()?);
        }
        Some(addr).filter(|addr| !addr.ip().is_loopback())
    }

    /// The destinations of the node's own routes that it has reported.
    pub fn routes(&self) -> impl Iterator<Item = IpNet> {
        let label = self.description.as_ref().and_then(|d| d.engine.labels.get(ROUTES_LABEL));
        let routes = label.into_iter().flat_map(|label| label.split(','));
        routes.filter_map(|route| route.parse().ok()).take(Self::MAX_ROUTES)
    }

    /// A route of the node that shows that it uses a part of the subnet. A route to much more than the subnet, such as all
    /// private addresses, does not show that.
    pub fn route_into(&self, subnet: &IpNet) -> Option<IpNet> {
        let shortest = if subnet.addr().is_ipv4() { 16 } else { 48 };
        self.routes()
            .find(|route| subnet.contains(route) || route.contains(subnet) && route.prefix_len() >= shortest)
    }

    /// The features for encrypted networks that the node's kernel lacks. A node that has not said so may lack nothing.
    pub fn missing_for_encryption(&self) -> &str {
        self.engine_label(ENCRYPTION_LABEL).unwrap_or_default()
    }

    pub fn can_encrypt(&self) -> bool {
        self.missing_for_encryption().is_empty()
    }

    pub fn has_ipv6(&self) -> bool {
        self.engine_label(IPV6_LABEL) != Some("false")
    }

    /// A node that has not described itself yet is not known to lack anything.
    pub fn capabilities(&self) -> Capabilities {
        let inferred = || Capabilities::of_engine(self.engine_version());
        self.engine_label(capabilities::LABEL).map_or_else(inferred, Capabilities::parse)
    }

    pub fn can(&self, capability: Capability) -> bool {
        self.capabilities().has(capability)
    }

    /// Fails with the reason and the remedy if the node lacks `capability`.
    pub fn require(&self, capability: Capability) -> Result<(), String> {
        if self.can(capability) {
            return Ok(());
        }
        let remedy = if self.runs_docker() { "use docker on that machine" } else { "upgrade it" };
        Err(format!("it runs {}, which does not support {capability}: {remedy}", self.software()))
    }

    /// The program that the node runs and its version, for messages.
    pub fn software(&self) -> String {
        format!("{} {}", if self.runs_docker() { "Docker" } else { "swarmd" }, self.engine_version())
    }

    fn runs_docker(&self) -> bool {
        !self.can(Capability::Manager)
    }

    fn engine_version(&self) -> &str {
        self.description.as_ref().map_or("", |description| &description.engine.version)
    }

    /// The conditions that the node has last reported. They are outdated unless the node is ready.
    pub fn conditions(&self) -> NodeConditions {
        self.engine_label(CONDITIONS_LABEL).map(NodeConditions::parse).unwrap_or_default()
    }

    pub fn is_shutting_down(&self) -> bool {
        self.engine_label(SHUTDOWN_LABEL) == Some("true")
    }

    /// The availability that holds for tasks: a node whose machine shuts down counts as drained.
    pub fn availability(&self) -> Availability {
        if self.is_shutting_down() { Availability::Drain } else { self.spec.availability }
    }

    /// Like [`can`](Self::can), but infers nothing from a version. For messages that other programs would silently skip.
    pub fn has_reported(&self, capability: Capability) -> bool {
        self.engine_label(capabilities::LABEL).is_some() && self.can(capability)
    }

    pub fn stays_out_of_mesh(&self) -> bool {
        let label = self.spec.annotations.labels.get(INGRESS_LABEL);
        label.is_some_and(|value| ["false", "no", "off", "0"].iter().any(|no| value.eq_ignore_ascii_case(no)))
    }

    /// Such a node gets no routes and none of their keys. No client reaches a worker behind a NAT router, unless its
    /// operator has named a public address for it, or has labelled it.
    pub fn stays_out_of_routes(&self) -> bool {
        let is_hidden = self.role == Role::Worker
            && self.nat_addr().is_some()
            && self.engine_label(VTEP_LABEL).is_none()
            && self.spec.annotations.labels.get(INGRESS_LABEL).is_none();
        is_hidden || self.stays_out_of_mesh()
    }

    pub fn engine_label(&self, key: &str) -> Option<&str> {
        self.description.as_ref()?.engine.labels.get(key).map(String::as_str)
    }

    pub fn attachment(&self, network: &NetworkId) -> Option<&Attachment> {
        self.attachments.iter().find(|attachment| attachment.network == *network)
    }

    /// The attachments of the node itself and those of its containers.
    pub fn all_attachments(&self) -> impl Iterator<Item = &Attachment> {
        self.attachments.iter().chain(self.containers.iter().map(|container| &container.attachment))
    }

    /// The networks to which the node or one of its containers is attached.
    pub fn networks(&self) -> BTreeSet<&NetworkId> {
        self.all_attachments().map(|attachment| &attachment.network).collect()
    }

    pub fn hostname(&self) -> &str {
        self.description.as_ref().map_or("", |description| &description.hostname)
    }

    /// The host name for messages, or the id of a node that has not reported one yet.
    pub fn name(&self) -> &str {
        if self.hostname().is_empty() { self.id.as_str() } else { self.hostname() }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSpec {
    pub annotations: Annotations,
    pub desired_role: Role,
    pub membership: Membership,
    pub availability: Availability,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    #[default]
    Worker,
    Manager,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Worker => "worker",
            Self::Manager => "manager",
        })
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Membership {
    Pending,
    #[default]
    Accepted,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    #[default]
    Active,
    /// The node keeps its tasks and gets no new ones.
    Pause,
    /// The node gets no new tasks, and its present ones are moved to other nodes.
    Drain,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDescription {
    pub hostname: String,
    pub platform: Platform,
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
    pub generic_resources: Vec<GenericResource>,
    pub engine: EngineDescription,
    /// `None` if the node has not reported it.
    pub tls: Option<TlsInfo>,
}

impl NodeDescription {
    /// The id of the machine; none if the node runs an earlier version.
    pub fn machine(&self) -> Option<&str> {
        self.engine.labels.get(MACHINE_LABEL).map(String::as_str)
    }

    pub fn set_conditions(&mut self, conditions: NodeConditions) {
        if conditions.is_empty() {
            self.engine.labels.remove(CONDITIONS_LABEL);
        } else {
            self.engine.labels.insert(CONDITIONS_LABEL.into(), conditions.to_string());
        }
    }
}

/// The root certificate that a node trusts, and the issuer of its own certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsInfo {
    /// PEM.
    pub trust_root: Vec<u8>,
    /// DER.
    pub issuer_subject: Vec<u8>,
    /// DER, with the kind of key (RFC 5280, section 4.1).
    pub issuer_public_key: Vec<u8>,
}

/// Names as the node reports them: images write `amd64` for `x86_64`, and the scheduler knows the synonyms.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Platform {
    pub architecture: String,
    pub os: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineDescription {
    pub version: String,
    pub labels: Labels,
    /// Type (`Network`, `Volume`, `Log`) and name.
    pub plugins: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    pub state: NodeState,
    pub message: String,
    /// IP address from which the node's session comes.
    pub addr: String,
    /// The last time at which the node registered after a reboot. No task that ran before has survived.
    pub rebooted_at: Option<std::time::SystemTime>,
    pub registration: Registration,
    /// The addresses in the directories of a node that is not ready. Its tasks still send to them.
    pub stale_addresses: Vec<std::net::IpAddr>,
}

/// The last exchange between a node and the managers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Registration {
    /// The node has never registered, or has been silent since.
    #[default]
    None,
    /// The node has opened this session. Another machine may have asked to be the node since, and was refused.
    Session { id: String, refused_machine: Option<String> },
    /// Another machine asks to register as the node, and waits to learn whether the registered one still runs.
    Contested { machine: String },
    /// The node has left the swarm.
    Left,
}

impl NodeStatus {
    /// Also words the message, from which managers up to release 0.4 read the same.
    pub fn set_registration(&mut self, registration: Registration) {
        self.message = match &registration {
            Registration::None => String::new(),
            Registration::Session { id, refused_machine: None } => format!("session {id}"),
            Registration::Session { id, refused_machine: Some(machine) } => {
                format!("session {id}; it runs while machine {machine} asks")
            }
            Registration::Contested { machine } => {
                format!("another machine asks to register as this node: {machine}")
            }
            Registration::Left => "the node has left the swarm".into(),
        };
        self.registration = registration;
    }

    pub fn mark_as_left(&mut self) {
        self.state = NodeState::Down;
        self.set_registration(Registration::Left);
    }

    /// Records what the managers have concluded without a word from the node.
    pub fn conclude(&mut self, state: NodeState, message: &str) {
        self.state = state;
        self.message = message.into();
        self.registration = Registration::None;
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeState {
    #[default]
    Unknown,
    Down,
    Ready,
    /// The machine is up, but its daemon is silent. The node keeps its running tasks and gets no new ones.
    Disconnected,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerStatus {
    pub raft_id: u64,
    /// host:port that other managers and nodes reach.
    pub addr: String,
    /// Known at the moment of reading only, never stored.
    pub leader: bool,
    /// Known at the moment of reading only, never stored.
    pub reachability: Reachability,
    /// Entries of the log that the manager does not have yet. Known at the moment of reading only, if at all.
    pub lag: Option<u64>,
}

impl ManagerStatus {
    /// Returns the host of the manager's address. An IPv6 address has no brackets.
    pub fn host(&self) -> &str {
        let host = self.addr.rsplit_once(':').map_or(self.addr.as_str(), |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    #[default]
    Unknown,
    Unreachable,
    Reachable,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    pub role: Role,
    /// PEM.
    pub csr: Vec<u8>,
    pub state: IssuanceState,
    pub error: String,
    /// PEM, the leaf first.
    pub chain: Vec<u8>,
    /// Common name: the node's id.
    pub cn: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IssuanceState {
    #[default]
    Unknown,
    Renew,
    Pending,
    Issued,
    Failed,
    Rotate,
}
