//! Runs a manager: the services for operators and nodes and, while it leads, the control loops.
//!
//! It has five floors, which `ls` lists from the top. Code uses only the floors below it.
//!
//! | floor | job |
//! |---|---|
//! | [`api`] | checks each call, and answers operators |
//! | [`control`] | creates tasks, places them, and sends them to their nodes |
//! | [`features`] | stacks, copies of volumes, networks, images, monitoring and more, one folder each |
//! | [`infra`] | drives control loops, and reaches nodes and other managers |
//! | [`rules`] | pure functions of the store |
//!
//! `assembly` puts them together. `docs/internals/architecture.md` follows a `service create` and a deploy through them.
//!
//! A control loop is a pure function from a view of the store to actions, which [`infra::reconcile`] commits.
//! So you can ask a loop what it would do:
//!
//! ```no_run
//! # fn example(store: raft_store::Store) {
//! use manager::control::orchestrator::Orchestrator;
//! use manager::infra::reconcile::{Reconciler as _, WorkItems};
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
mod assembly;
pub mod control;
mod error;
pub mod features;
#[cfg(test)]
mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod infra;
pub mod rules;

use std::sync::Arc;

use proto::model::{ClusterId, NodeId};
use proto::{Clock, Dial};
use raft_store::Store;
use tonic::service::Routes;
use tonic::transport::Channel;

pub use api::accounts::{DashboardLink, Served};
pub use error::Error;
pub use features::ca::manager_certificate;
pub use features::monitoring::problems::Problems;
pub use features::monitoring::swarm_metrics::collect_metrics;
pub use features::network::diagnosis::target::{HostAndPort, split as split_destination};
pub use features::network::underlay::cleartext::is_public;
pub use features::network::underlay::conflicts::shared_tunnel_address;
pub use infra::audit::{Audit, DockerClient};
#[cfg(feature = "fake")]
pub use infra::nodes::grants::pair as grant_pair;
#[cfg(feature = "fake")]
pub use infra::nodes::liveness::ping::NoPing;
pub use infra::nodes::liveness::ping::{Icmp, Ping};

use crate::features::images;
use assembly::{Services, Tasks};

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
        let services = assembly::start(config, &tasks);
        tasks.tracker.close();
        Self { services, tasks }
    }

    /// The services for other nodes and for clients with a token, over TLS.
    pub fn routes_tcp(&self) -> Routes {
        Routes::clone(&self.services.tcp)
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
