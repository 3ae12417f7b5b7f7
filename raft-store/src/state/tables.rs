//! Holds all objects, and the indexes over them.
//!
//! The tables are persistent: a clone costs nothing and never changes, so a view is a clone. Every look-up and every
//! change takes logarithmic time. The indexes are derived from the objects, and only `write` changes them. Whether a
//! change is admissible is decided by `rules`, on behalf of the state machine.

mod addresses;
mod audit_log;
mod cursors;
pub(crate) mod data_objects;
mod delegates;
pub(crate) mod held_address;
mod index;
pub(crate) mod networks;
pub(crate) mod nodes;
mod objects;
pub(crate) mod revisions;
pub(crate) mod routes;
mod service_snapshot;
pub(crate) mod services;
pub(crate) mod subnets;
pub(crate) mod swarm_images;
pub(crate) mod table;
mod task_memory;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod unindexed;
pub(crate) mod usage;
pub(crate) mod volumes;
mod write;

use std::fmt;
use std::sync::Arc;

use proto::model::{
    Cluster, Dashboard, HostCertificate, Issuer, Keyring, Node, NodeId, NotifyTarget, PolicyLimit, Service,
    ServiceId, Stack, Task, TaskId, Token,
};

use self::addresses::Addresses;
use self::audit_log::AuditLog;
use self::cursors::Cursors;
use self::data_objects::DataObjects;
use self::networks::Networks;
use self::nodes::Nodes;
use self::revisions::Revisions;
pub use self::service_snapshot::ServiceSnapshot;
use self::services::Services;
use self::swarm_images::SwarmImages;
use self::table::Table;
pub use self::task_memory::TaskMemory;
use self::tasks::Tasks;
pub use self::tasks::load::{NodeLoad, ServiceLoad};
use self::usage::{DataUsage, NetworkUsage};
use self::volumes::Volumes;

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
    pub(super) clusters: Table<Cluster>,
    pub(super) nodes: Nodes,
    pub(super) networks: Networks,
    pub(super) keyrings: Table<Keyring>,
    pub(super) data_objects: DataObjects,
    pub(super) volumes: Volumes,
    pub(super) swarm_images: SwarmImages,
    pub(super) revisions: Revisions,
    pub(super) stacks: Table<Stack>,
    pub(super) services: Services,
    pub(super) tasks: Tasks,
    pub(super) tokens: Table<Token>,
    pub(super) policy_limits: Table<PolicyLimit>,
    pub(super) dashboards: Table<Dashboard>,
    pub(super) issuers: Table<Issuer>,
    pub(super) host_certificates: Table<HostCertificate>,
    pub(super) notify_targets: Table<NotifyTarget>,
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
