//! Runs a manager: the services for operators and nodes and, while it leads, the control loops.
//!
//! | module | job |
//! |---|---|
//! | [`api`] | answers operators |
//! | [`security`] | decides who may do what, and records it |
//! | [`objects`], [`tasks`], `timeline` | hold the rules that the API and the loops share |
//! | [`loops`] | brings the swarm to its desired state, on the leader |
//! | [`stacks`], [`volumes`], [`images`], `standbys`, `backups`, `upgrades` | hold one feature each, with its own loops |
//! | [`recovery`], `verification` | bring a swarm back from its backups, and test them |
//! | `nodes`, `network` | send each node its tasks and networks |
//! | [`cluster`] | creates the swarm, and keeps track of its managers |
//! | `monitoring` | shows how the swarm is doing |
//! | `services` | puts the parts together |
//!
//! The parts meet in the store. A service reaches a node like this:
//!
//! 1. [`security::access`] checks the caller's role.
//! 2. [`api`] [validates](objects::validate) the spec and writes it.
//! 3. The leader's [`loops`] create tasks, give them addresses, and choose their nodes.
//! 4. `nodes::dispatcher` sends each node its tasks, and `network::directory` sends their networks.
//!
//! A control loop is a pure function from a view of the store to actions, which [`loops::reconcile`] commits.
//! So you can ask a loop what it would do:
//!
//! ```no_run
//! # fn example(store: raft_store::Store) {
//! use manager::loops::orchestrator::Orchestrator;
//! use manager::loops::reconcile::{Reconciler as _, WorkItems};
//!
//! let plan = Orchestrator.plan(&store.view(), &WorkItems::All, store.clock().now());
//! assert!(plan.actions.is_empty(), "every service has the tasks that it needs");
//! # }
//! ```
//!
//! The caller of [`Manager::start`] provides the open store and the listeners. See `docs/internals/task-model.md`.
//!
//! Invariant: nothing runs after `stop` has returned, and each call is checked against the access table.

pub mod api;
mod backups;
pub mod cluster;
mod error;
mod failover;
#[cfg(test)]
mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod images;
pub mod loops;
mod monitoring;
mod network;
mod nodes;
pub mod objects;
mod peers;
pub mod recovery;
pub mod security;
mod services;
pub mod stacks;
mod standbys;
pub mod tasks;
mod timeline;
mod upgrades;
mod verification;
pub mod volumes;

use std::sync::Arc;

use proto::model::{ClusterId, NodeId};
use proto::{Clock, Dial};
use raft_store::Store;
use tonic::service::Routes;
use tonic::transport::Channel;

pub use error::Error;
pub use monitoring::problems::Problems;
pub use monitoring::swarm_metrics::collect_metrics;
pub use network::diagnosis::target::{HostAndPort, split as split_destination};
pub use network::underlay::conflicts::shared_tunnel_address;
#[cfg(feature = "fake")]
pub use nodes::grants::pair as grant_pair;
#[cfg(feature = "fake")]
pub use nodes::liveness::ping::NoPing;
pub use nodes::liveness::ping::{Icmp, Ping};
pub use security::accounts::{DashboardLink, Served};
pub use security::audit::{Audit, DockerClient};
pub use security::ca::manager_certificate;

use services::{Services, Tasks};

pub struct Config {
    pub store: Store,
    pub cluster: ClusterId,
    /// The node on which this manager runs.
    pub node: NodeId,
    /// Connects to other managers: an `identity::Dialer`.
    pub dial: Arc<dyn Dial>,
    /// Pings the machines of nodes.
    pub ping: Box<dyn Ping>,
    /// Sends requests to external CAs.
    pub signers: Arc<identity::Signers>,
    /// The wall clock, for certificates. The control loops have the clock of the store.
    pub clock: Clock,
    /// This node's images. If it is `None`, their layers are read through a tunnel, and uploads are refused.
    pub own_images: Option<Box<dyn images::OwnImages>>,
    /// The socket of this node's daemon, which answers a few calls of remote clients.
    pub own_daemon: Option<Channel>,
}

pub struct Manager {
    services: Services,
    tasks: Tasks,
}

impl Manager {
    /// Starts the services and the loops. The store must be open, but need not have caught up.
    pub fn start(config: Config) -> Self {
        let tasks = Tasks::default();
        let services = services::start(config, &tasks);
        tasks.tracker.close();
        Self { services, tasks }
    }

    /// The services for other nodes and for clients with a token, over TLS.
    pub fn routes_tcp(&self) -> Routes {
        self.services.tcp.clone()
    }

    /// The services for clients on this machine, over the unix socket.
    pub fn routes_local(&self) -> Routes {
        self.services.local.clone()
    }

    pub fn audit(&self) -> Audit {
        self.services.audit.clone()
    }

    pub fn dashboard(&self) -> DashboardLink {
        self.services.dashboard.clone()
    }

    pub fn problems(&self) -> Problems {
        self.services.problems.clone()
    }

    /// Ends sessions and loops and waits for them. Nodes move to other managers.
    pub async fn stop(self) {
        self.tasks.stop.cancel();
        self.tasks.tracker.wait().await;
    }
}

/// Ends the tasks of a manager that was dropped without `stop`, since the node could not start. Does not wait for them.
impl Drop for Manager {
    fn drop(&mut self) {
        self.tasks.stop.cancel();
    }
}
