//! The cluster object: the settings, the root CA and the address pools of the swarm.

use std::time::Duration;

use ipnet::IpNet;

use super::{
    AcmeConfig, Annotations, ClusterId, DataKind, DataObject, Driver, Meta, Recovery, ReplacedNode, Sensitive,
};

#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub id: ClusterId,
    pub meta: Meta,
    pub spec: ClusterSpec,
    pub root_ca: RootCa,
    /// Seals the keys of managers on disk if the swarm is autolocked.
    pub unlock_key: Option<Sensitive<Vec<u8>>>,
    /// Pools for networks without a subnet of their own.
    pub default_address_pools: Vec<IpNet>,
    /// Mask length of the subnets taken from the pools.
    pub subnet_size: u8,
    /// UDP port for VXLAN (RFC 7348: 4789).
    pub vxlan_port: u16,
    /// An operator has removed an ingress network, so none is created unasked.
    pub is_ingress_removed: bool,
    /// Present while the swarm is recovered from its backups.
    pub recovery: Option<Box<Recovery>>,
    /// The nodes that the last recovery has replaced, each until its machine has joined again.
    pub replaced_nodes: Vec<ReplacedNode>,
    /// The public keys with which a release must be signed.
    pub release_keys: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterSpec {
    pub annotations: Annotations,
    pub orchestration: OrchestrationConfig,
    pub raft: RaftConfig,
    pub dispatcher: DispatcherConfig,
    pub ca: CaConfig,
    pub default_log_driver: Option<Driver>,
    pub auto_lock_managers: bool,
    pub task_policy: TaskPolicy,
    pub acme: AcmeConfig,
    pub proxy: ProxyConfig,
    /// `None`: plain, as long as no public network is crossed.
    pub underlay: Option<Underlay>,
}

impl ClusterSpec {
    pub fn uses_wireguard(&self) -> bool {
        self.underlay == Some(Underlay::Wireguard)
    }
}

/// The transport of overlay packets between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Underlay {
    Plain,
    Wireguard,
}

/// The settings of the proxy that apply before a connection's route is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyConfig {
    /// The load balancers whose PROXY header is accepted.
    pub proxy_protocol_from: Vec<IpNet>,
    /// The name of a secret with a chain and its key, for host names without a certificate.
    pub default_certificate: Option<String>,
}

impl ProxyConfig {
    /// Returns whether this is a version of the default certificate.
    pub fn uses(&self, version: &DataObject) -> bool {
        self.default_certificate.as_ref().is_some_and(|name| version.is_named(DataKind::Secret, name))
    }
}

/// The settings that give a task power over its node, and that services may therefore have only on request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskPolicy {
    pub allow_privileged: bool,
    pub allow_devices: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrchestrationConfig {
    /// Ended tasks kept per slot.
    pub task_history_retention_limit: u64,
}

impl Default for OrchestrationConfig {
    fn default() -> Self {
        Self { task_history_retention_limit: 5 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftConfig {
    /// Log entries between snapshots.
    pub snapshot_interval: u64,
    /// The number of snapshots that are kept beside the newest.
    pub keep_old_snapshots: u64,
    /// Log entries kept behind the newest snapshot.
    pub log_entries_for_slow_followers: u64,
    /// This setting is stored and shown, but managers use a timing of their own.
    pub heartbeat_tick: u32,
    /// The same holds for this setting.
    pub election_tick: u32,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            snapshot_interval: 10_000,
            keep_old_snapshots: 0,
            log_entries_for_slow_followers: 500,
            heartbeat_tick: 1,
            election_tick: 10,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DispatcherConfig {
    /// A node that is silent for three periods is down.
    pub heartbeat_period: Duration,
}

impl Default for DispatcherConfig {
    fn default() -> Self {
        Self { heartbeat_period: Duration::from_secs(5) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaConfig {
    /// The lifetime of node certificates. An external CA uses its own setting.
    pub node_cert_expiry: Duration,
    /// The external CAs that sign instead of the managers, tried in this order.
    pub external: Vec<ExternalCa>,
    /// A counter. Raising it replaces the root certificate with a new one.
    pub force_rotate: u64,
}

impl Default for CaConfig {
    fn default() -> Self {
        let node_cert_expiry = Duration::from_secs(90 * 24 * 3600);
        Self { node_cert_expiry, external: Vec::new(), force_rotate: 0 }
    }
}

/// An external CA that signs with the CFSSL API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExternalCa {
    pub url: String,
    /// The root certificate for which it signs, in PEM. In a request, an empty one means the present root of the swarm.
    pub root: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RootCa {
    /// PEM. Known to managers only.
    pub key: Sensitive<Vec<u8>>,
    /// PEM.
    pub cert: Vec<u8>,
    /// SHA-256 of the certificate as join tokens carry it.
    pub cert_digest: String,
    pub join_tokens: JoinTokens,
    /// The rotation of the root, while it is in progress.
    pub rotation: Option<RootRotation>,
    /// The value of the counter in the settings at the last rotation.
    pub last_forced_rotation: u64,
    /// Roots that have replaced others, each signed by the one before, in PEM. They are kept while a node may still
    /// trust an earlier one.
    pub bridges: Vec<Vec<u8>>,
}

/// The root that replaces the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RootRotation {
    /// PEM.
    pub cert: Vec<u8>,
    /// PEM. Known to managers only.
    pub key: Sensitive<Vec<u8>>,
    /// The next root signed by the present one, in PEM.
    pub cross_signed: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinTokens {
    pub worker: Sensitive<String>,
    pub manager: Sensitive<String>,
}
