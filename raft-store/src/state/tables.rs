//! All objects of the swarm, in one table for each kind.
//!
//! A kind's table owns its objects, its indexes and its queries, and knows no other table. [`Tables`] puts
//! them together, with the little that they share. Queries that join tables are in `usage`. Whether a change
//! is admissible is left to `rules`.
//!
//! The tables are persistent: a clone copies no object and never changes, so a view is a clone. Every lookup
//! and every change takes logarithmic time.
//!
//! Invariant: the indexes are derived from the objects alone.

mod addresses;
mod audit_log;
mod cursors;
mod data_objects;
pub(crate) mod held_address;
mod index;
mod networks;
mod nodes;
mod objects;
mod revisions;
mod routes;
mod service_snapshot;
pub(crate) mod services;
pub(crate) mod subnets;
mod swarm_images;
mod table;
mod task_memory;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod unindexed;
mod usage;
mod volume_operations;
mod volumes;
mod write;

use std::fmt;
use std::sync::Arc;

use proto::model::{
    Backup, BackupSchedule, BackupTarget, Cluster, Dashboard, HostCertificate, Issuer, Keyring, Lease, Node,
    NodeId, NotifyTarget, OidcProvider, PolicyLimit, Service, ServiceId, Source, Stack, Standby, Task,
    TaskId, Timeline, Token, Upgrade,
};

pub use self::addresses::Addresses;
pub use self::audit_log::AuditLog;
pub use self::cursors::Cursors;
pub use self::data_objects::DataObjects;
pub use self::networks::Networks;
pub use self::nodes::Nodes;
pub use self::revisions::Revisions;
pub use self::routes::Routes;
pub use self::service_snapshot::ServiceSnapshot;
pub use self::services::Services;
pub use self::swarm_images::SwarmImages;
pub use self::table::Table;
pub use self::task_memory::TaskMemory;
pub use self::tasks::Tasks;
pub use self::tasks::load::{Loads, NodeLoad, ServiceLoad};
pub use self::tasks::placements::Placements;
pub use self::tasks::waiting::WaitingTasks;
pub use self::usage::{DataUsage, NetworkUsage};
pub use self::volume_operations::VolumeOperations;
pub use self::volumes::Volumes;

/// One state in the history of a swarm.
///
/// The index alone does not name it: a swarm that was restored from a backup reaches an index a second time, with other
/// content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// The log index up to which everything is included.
    pub index: u64,
    /// A random number from the last change, the same on every manager.
    pub mark: u64,
}

#[derive(Clone, Default)]
pub struct Tables {
    index: u64,
    mark: u64,

    clusters: Table<Cluster>,
    nodes: Nodes,
    networks: Networks,
    keyrings: Table<Keyring>,
    data_objects: DataObjects,
    volumes: Volumes,
    volume_operations: VolumeOperations,
    standbys: Table<Standby>,
    leases: Table<Lease>,
    swarm_images: SwarmImages,
    revisions: Revisions,
    stacks: Table<Stack>,
    sources: Table<Source>,
    services: Services,
    tasks: Tasks,
    tokens: Table<Token>,
    policy_limits: Table<PolicyLimit>,
    dashboards: Table<Dashboard>,
    oidc_providers: Table<OidcProvider>,
    issuers: Table<Issuer>,
    host_certificates: Table<HostCertificate>,
    notify_targets: Table<NotifyTarget>,
    backup_targets: Table<BackupTarget>,
    backup_schedules: Table<BackupSchedule>,
    backups: Table<Backup>,
    timelines: Table<Timeline>,
    upgrades: Table<Upgrade>,

    addresses: Addresses,
    cursors: Cursors,
    audit_log: Arc<AuditLog>,
}

impl Tables {
    /// The log index up to which everything is included.
    pub fn index(&self) -> u64 {
        self.index
    }

    pub fn moment(&self) -> Moment {
        Moment { index: self.index, mark: self.mark }
    }

    /// The one cluster object; none before the swarm is initialised.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.clusters.iter().next()
    }

    /// `None` while the dashboard is switched off.
    pub fn dashboard(&self) -> Option<&Arc<Dashboard>> {
        self.dashboards.iter().next()
    }

    pub fn oidc_provider(&self) -> Option<&Arc<OidcProvider>> {
        self.oidc_providers.iter().next()
    }

    /// `None` until the swarm first keeps data for a time.
    pub fn timeline(&self) -> Option<&Arc<Timeline>> {
        self.timelines.iter().next()
    }

    pub fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    pub fn keyrings(&self) -> &Table<Keyring> {
        &self.keyrings
    }

    pub fn data_objects(&self) -> &DataObjects {
        &self.data_objects
    }

    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    pub fn volume_operations(&self) -> &VolumeOperations {
        &self.volume_operations
    }

    pub fn leases(&self) -> &Table<Lease> {
        &self.leases
    }

    pub fn standbys(&self) -> &Table<Standby> {
        &self.standbys
    }

    pub fn swarm_images(&self) -> &SwarmImages {
        &self.swarm_images
    }

    pub fn revisions(&self) -> &Revisions {
        &self.revisions
    }

    pub fn stacks(&self) -> &Table<Stack> {
        &self.stacks
    }

    pub fn services(&self) -> &Services {
        &self.services
    }

    pub fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    pub fn tokens(&self) -> &Table<Token> {
        &self.tokens
    }

    pub fn policy_limits(&self) -> &Table<PolicyLimit> {
        &self.policy_limits
    }

    pub fn issuers(&self) -> &Table<Issuer> {
        &self.issuers
    }

    pub fn host_certificates(&self) -> &Table<HostCertificate> {
        &self.host_certificates
    }

    pub fn sources(&self) -> &Table<Source> {
        &self.sources
    }

    pub fn notify_targets(&self) -> &Table<NotifyTarget> {
        &self.notify_targets
    }

    pub fn backup_targets(&self) -> &Table<BackupTarget> {
        &self.backup_targets
    }

    pub fn backup_schedules(&self) -> &Table<BackupSchedule> {
        &self.backup_schedules
    }

    pub fn backups(&self) -> &Table<Backup> {
        &self.backups
    }

    /// The last upgrade, which may have ended.
    pub fn upgrade(&self) -> Option<&Arc<Upgrade>> {
        self.upgrades.iter().next()
    }

    pub fn routes(&self) -> Routes<'_> {
        self.services.routes()
    }

    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    pub fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    pub fn audit_log(&self) -> &AuditLog {
        &self.audit_log
    }

    pub fn network_usage(&self) -> NetworkUsage<'_> {
        let Self { networks, nodes, services, tasks, .. } = self;
        NetworkUsage { networks, nodes, services, tasks }
    }

    pub fn data_usage(&self) -> DataUsage<'_> {
        let Self { data_objects, revisions, services, tasks, .. } = self;
        DataUsage { data_objects, revisions, services, tasks }
    }
}

/// Shorthands for the most frequent lookups. Prefer them to `get` on the table: a transaction has methods of
/// the same names, which see its writes without building indexes for them.
impl Tables {
    pub fn node(&self, id: &NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(id)
    }

    pub fn service(&self, id: &ServiceId) -> Option<&Arc<Service>> {
        self.services.get(id)
    }

    pub fn task(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(id)
    }
}

// The objects are left out: there may be many, and some hold keys.
impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tables").field("index", &self.index).finish_non_exhaustive()
    }
}
