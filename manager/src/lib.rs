//! Runs a manager: the services for operators and nodes and, while it leads, the control loops.
//!
//! The parts share nothing but the store. A service reaches a node like this:
//!
//! 1. [`access`] checks the caller's role, and [`api`] [validates](validate) the spec and writes it.
//! 2. The leader's [`loops`] create tasks, give them addresses, and choose their nodes.
//! 3. The `dispatcher` sends each node its tasks, and the `directory` sends it the networks of these tasks.
//!
//! A control loop is a pure function from a view of the store to actions, which [`reconcile`] commits. So you can ask a loop what it
//! would do:
//!
//! ```no_run
//! # fn example(store: raft_store::Store) {
//! use manager::loops::orchestrator::Orchestrator;
//! use manager::reconcile::{Reconciler as _, WorkItems};
//!
//! let plan = Orchestrator.plan(&store.view(), &WorkItems::All, store.clock().now());
//! assert!(plan.actions.is_empty(), "every service has the tasks that it needs");
//! # }
//! ```
//!
//! The caller of [`Manager::start`] provides the open store and the listeners. See `docs/internals/task-model.md`.
//!
//! Invariant: nothing runs after `stop` has returned, and each call is checked against the access table.

pub mod access;
mod addresses;
pub mod api;
mod ca;
mod capabilities;
pub mod cluster;
mod diagnosis;
mod directory;
mod dispatcher;
mod edit;
mod error;
mod fanout;
#[cfg(test)]
mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod heartbeat;
pub mod images;
mod liveness;
mod logbroker;
pub mod loops;
mod managers;
mod membership;
mod middleware;
mod node_requests;
mod node_streams;
mod orphaned_task;
mod placement;
mod published_ports;
pub mod reconcile;
pub mod stacks;
mod store_wait;
mod swarm_metrics;
mod throttle;
pub mod validate;
pub mod volume_affinity;

use std::sync::Arc;

use proto::image::images_server::ImagesServer;
use proto::model::{ClusterId, NodeId};
use proto::network::confirmations_server::ConfirmationsServer;
use proto::network::diagnosis_server::DiagnosisServer;
use proto::network::directory_server::DirectoryServer;
use proto::network::keys_server::KeysServer;
use proto::network::questions_server::QuestionsServer;
use proto::raft::liveness_server::LivenessServer;
use proto::requests::node_requests_server::NodeRequestsServer;
use proto::wire::ca_server::CaServer;
use proto::wire::control_server::ControlServer;
use proto::wire::dispatcher_server::DispatcherServer;
use proto::wire::log_broker_server::LogBrokerServer;
use proto::wire::logs_server::LogsServer;
use proto::wire::node_ca_server::NodeCaServer;
use proto::wire::raft_membership_server::RaftMembershipServer;
use proto::{Clock, Dial};
use raft_store::Store;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

pub use ca::manager_certificate;
pub use error::Error;
#[cfg(feature = "fake")]
pub use liveness::ping::NoPing;
pub use liveness::ping::{Icmp, Ping};
pub use swarm_metrics::collect_metrics;

use api::Control;
use ca::Ca;
use diagnosis::Diagnosis;
use directory::Directory;
use dispatcher::{Dispatcher, Sessions};
use liveness::Liveness;
use logbroker::Logs;
use loops::leader::ControlLoop;
use managers::Connections;
use membership::Membership;
use middleware::Middleware;
use node_requests::{NodeRequests, Registry, Tunnels};

/// A client without a certificate can only request one, which takes some KiB.
const MAX_ANONYMOUS_REQUEST_BYTES: usize = 64 << 10;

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
    /// Reads this node's image layers directly. If it is `None`, they are read through a tunnel.
    pub own_blobs: Option<images::ReadBlob>,
}

pub struct Manager {
    services: Services,
    middleware: Arc<Middleware>,
    store: Store,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// The services, which both listeners share.
struct Services {
    control: ControlServer<Control>,
    keys: KeysServer<Control>,
    logs: LogsServer<Logs>,
    log_broker: LogBrokerServer<Logs>,
    dispatcher: DispatcherServer<Dispatcher>,
    directory: DirectoryServer<Directory>,
    confirmations: ConfirmationsServer<directory::ConfirmationReceiver>,
    diagnosis: DiagnosisServer<Diagnosis>,
    questions: QuestionsServer<Diagnosis>,
    node_requests: NodeRequestsServer<NodeRequests>,
    images: ImagesServer<images::Images>,
    ca: CaServer<Ca>,
    node_ca: NodeCaServer<Ca>,
    membership: RaftMembershipServer<Membership>,
    liveness: LivenessServer<liveness::Listener>,
}

impl Manager {
    /// Starts the services and the loops. The store must be open, but need not have caught up.
    pub fn start(config: Config) -> Self {
        let Config { store, cluster, node, dial, ping, clock, signers, own_blobs } = config;
        let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
        let connections = Connections::new(Arc::clone(&dial));
        let registry = Arc::new(Registry::default());
        let sessions = Arc::new(Sessions::default());
        let liveness = Arc::new(Liveness::default());
        let (dispatcher, dispatcher_tasks) =
            Dispatcher::new(store.clone(), Arc::clone(&sessions), Arc::clone(&liveness));
        let diagnosis = Diagnosis::new(
            node.clone(),
            store.clone(),
            sessions.clone(),
            registry.clone(),
            connections.clone(),
        );
        let (directory, directory_tasks) =
            Directory::new(store.clone(), Arc::clone(&sessions), node.clone(), connections.clone());
        // Logs and tunnels have connections of their own, so that their data do not delay the other calls between managers.
        let bulk = Connections::new(dial);
        let logs = Logs::new(node.clone(), store.clone(), registry.clone(), bulk.clone(), stop.clone());
        let tunnels =
            Arc::new(Tunnels::new(node.clone(), store.clone(), registry.clone(), bulk, stop.clone()));
        let ca = Ca::new(store.clone(), clock.clone(), Arc::clone(&signers));
        let control = Control::new(store.clone(), clock, signers);
        let services = Services {
            keys: KeysServer::new(control.clone()),
            control: ControlServer::new(control).max_decoding_message_size(access::request_size::MAX_BYTES),
            logs: LogsServer::new(logs.clone()),
            log_broker: LogBrokerServer::new(logs),
            dispatcher: DispatcherServer::new(dispatcher)
                .max_decoding_message_size(access::request_size::MAX_BYTES),
            directory: DirectoryServer::new(directory),
            confirmations: ConfirmationsServer::new(directory_tasks.receiver),
            diagnosis: DiagnosisServer::new(diagnosis.clone()),
            questions: QuestionsServer::new(diagnosis),
            images: ImagesServer::new(images::Images {
                own: node,
                store: store.clone(),
                tunnels: tunnels.clone(),
                own_blobs,
            }),
            node_requests: NodeRequestsServer::new(NodeRequests { sessions, registry, tunnels })
                .max_decoding_message_size(node_requests::MAX_MESSAGE_BYTES),
            ca: CaServer::new(ca.clone()).max_decoding_message_size(MAX_ANONYMOUS_REQUEST_BYTES),
            node_ca: NodeCaServer::new(ca).max_decoding_message_size(MAX_ANONYMOUS_REQUEST_BYTES),
            membership: RaftMembershipServer::new(Membership::new(store.clone())),
            liveness: LivenessServer::new(liveness::Listener(Arc::clone(&liveness))),
        };
        let guard = access::Guard::new(store.clone(), cluster);
        let middleware = Arc::new(Middleware { guard, store: store.clone() });

        let token = stop.clone();
        tasks.spawn(async move { dispatcher_tasks.run(&token).await });
        let token = stop.clone();
        tasks.spawn(async move {
            tokio::join!(directory_tasks.fanout.run(&token), directory_tasks.sender.run(&token))
        });
        let (token, liveness_store) = (stop.clone(), store.clone());
        tasks.spawn(async move { liveness.run(&liveness_store, &connections, &*ping, &token).await });
        tasks.spawn(loops::leader::run(store.clone(), store.clock(), control_loops(&store), stop.clone()));
        tasks.close();
        Self { services, middleware, store, tasks, stop }
    }

    /// The services for other nodes, over TLS.
    pub fn routes_tcp(&self) -> Routes {
        let services = &self.services;
        let routes = Routes::new(services.control.clone())
            .add_service(services.keys.clone())
            .add_service(services.logs.clone())
            .add_service(services.log_broker.clone())
            .add_service(services.dispatcher.clone())
            .add_service(services.directory.clone())
            .add_service(services.confirmations.clone())
            .add_service(services.diagnosis.clone())
            .add_service(services.questions.clone())
            .add_service(services.node_requests.clone())
            .add_service(services.images.clone())
            .add_service(services.ca.clone())
            .add_service(services.node_ca.clone())
            .add_service(services.membership.clone())
            .add_service(services.liveness.clone())
            .add_service(self.store.raft_service(access::caller::sender));
        self.middleware.wrap(routes)
    }

    /// The services for clients on this machine, over the unix socket.
    pub fn routes_local(&self) -> Routes {
        let services = &self.services;
        let routes = Routes::new(services.control.clone())
            .add_service(services.keys.clone())
            .add_service(services.diagnosis.clone())
            .add_service(services.ca.clone())
            .add_service(services.node_requests.clone())
            .add_service(services.images.clone())
            .add_service(services.logs.clone());
        self.middleware.wrap(routes)
    }

    /// Ends sessions and loops and waits for them. Nodes move to other managers.
    pub async fn stop(self) {
        self.stop.cancel();
        self.tasks.wait().await;
    }
}

/// Ends the tasks of a manager that was dropped without `stop`, since the node could not start. Does not wait for them.
impl Drop for Manager {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// The loops that run on the leader only.
fn control_loops(store: &Store) -> Vec<ControlLoop> {
    let store = store.clone();
    let roles = ControlLoop::new(loops::rolemanager::NAME, move |context| {
        loops::rolemanager::run(context, store.membership())
    });
    let rollouts = ControlLoop::new("rollouts", |context| reconcile::run(context, stacks::Rollouts));
    let holders = ControlLoop::new("image holders", |context| reconcile::run(context, images::Holders));
    loops::leader::control_loops().into_iter().chain([roles, rollouts, holders]).collect()
}
