//! The worker of a node: its session with a manager, and its tasks.
//!
//! The `agent` keeps a session with one manager, receives assignments and reports statuses. For each assignment, `task` starts a
//! runner, which has the engine pull the image, set up the networks and run the container. Managers choose which tasks
//! run here, and replace those that end. Only while it reaches none does the worker restart its tasks itself.
//!
//! ```no_run
//! # async fn example(config: worker::Config) -> Result<(), worker::Error> {
//! // Adopts the containers that already run, and looks for a manager in the background.
//! let worker = worker::Worker::start(config)?;
//! println!("{} tasks run", worker.stats().tasks_running);
//! // The containers keep running, and the next start adopts them.
//! worker.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! Invariant: assignments are saved in the `database`, so tasks keep running without any manager and across a restart of this process.
//! The next manager gets their statuses.

mod agent;
mod connection_draining;
mod copies;
mod database;
pub mod description;
mod diagnosis;
mod kept_logs;
mod leases;
pub mod local_address;
mod log_publisher;
mod manager_call;
pub mod own_address;
mod peers;
mod slot_failures;
mod task;
pub mod task_network;
mod task_statuses;
mod tunnel_address;
mod tunnels;
mod wireguard_peer;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use engine::Handles;
use engine::network::{self, CacheWriter, Membership, Networks, Underlay};
use proto::Dial;
use proto::model::{GenericResource, NetworkId, Node, NodeDescription, NodeId, TaskState, TlsInfo};
use proto::with_causes;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use agent::{LocalManager, SessionView};
pub use diagnosis::dns_query;
pub use peers::PeerEndpoint;
pub use slot_failures::collect_metrics;
pub use tunnel_address::TunnelAddress;

use agent::{Agent, SessionContext};
use connection_draining::DrainingTasks;
use copies::Commands;
use database::{Change, Database, SavedState};
use description::NodeInfo;
use kept_logs::KeptLogs;
use leases::{Gate, Leases};
use log_publisher::LogPublisher;
use peers::Peers;
use task::{Instruction, LocalTasks, RunnerContext, Supervisor};
use task_statuses::TaskStatuses;
use tunnel_address::TunnelAddressMonitor;
use tunnels::{Destinations, Tunnels};

/// The folder of the local database, below the data root.
const FOLDER: &str = "worker";
/// Instructions that may wait for the supervisor of tasks.
const MAX_INSTRUCTIONS: usize = 16;
/// The time that a node that leaves the swarm or shuts down waits for a manager to acknowledge that its tasks have ended.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that the managers have to stop the tasks of a machine that shuts down. They take each task out of load
/// balancing first, which lasts 5 s at most.
const EVACUATION_TIMEOUT: Duration = Duration::from_secs(6);
/// The default number of containers that are created and started side by side.
pub const PARALLEL_STARTS: usize = 8;

pub struct Config {
    pub node_id: NodeId,
    pub hostname: String,
    /// Engine labels, which placement constraints can refer to.
    pub labels: BTreeMap<String, String>,
    pub generic_resources: Vec<GenericResource>,
    /// The unix socket at which the tunnels of managers end.
    pub tunnel_socket: PathBuf,
    /// The unix socket that takes the managers' commands during an upgrade.
    pub upgrade_socket: PathBuf,
    /// Connects to managers. Without it the worker has no session: the tasks of the node go on, and none begins.
    pub dial: Option<Arc<dyn Dial>>,
    /// Without it, all streams to other nodes are relayed.
    pub peer_endpoint: Option<PeerEndpoint>,
    /// `host:port` of managers, in addition to those that were saved in earlier sessions.
    pub managers: Vec<String>,
    /// The manager on this node, while it runs.
    pub local_manager: watch::Receiver<Option<LocalManager>>,
    pub engine: Handles,
    /// The local database is `<data_root>/worker/tasks.db`.
    pub data_root: PathBuf,
    /// The address at which other nodes reach this node's tunnels. If none is set, it is the address from which its
    /// session comes, and changes with that.
    pub data_path_addr: Option<IpAddr>,
    /// The root CA that the node trusts and the issuer of its certificate. Managers get it at registration, and again
    /// when it changes.
    pub tls: watch::Receiver<TlsInfo>,
    pub parallel_starts: usize,
}

impl Config {
    fn node_info(&self) -> Arc<NodeInfo> {
        let missing = self.engine.networks.kernel().missing_for_encryption();
        let description =
            description::describe(&self.hostname, self.labels.clone(), self.data_path_addr, missing);
        let description = description::with_capabilities(description, &**self.engine.networks.kernel());
        let description = description::with_selinux(description, &self.engine.containers);
        let description = description::with_disk(description, self.engine.disk.as_ref());
        let description =
            NodeDescription { generic_resources: self.generic_resources.clone(), ..description };
        Arc::new(NodeInfo::new(self.node_id.clone(), description))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Database(#[from] database::Error),
    #[error("cannot remove the networks of this node")]
    Network(#[from] network::Error),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    pub tasks: usize,
    pub tasks_running: usize,
    /// The number of changes that audits of the node's networking had to make.
    pub network_mended: u64,
}

/// The worker of this node. It goes on if it is dropped without [`stop`](Worker::stop).
pub struct Worker {
    session: watch::Receiver<SessionView>,
    tunnel_address: watch::Receiver<TunnelAddress>,
    local_tasks: watch::Receiver<LocalTasks>,
    statuses: TaskStatuses,
    networks: Networks,
    peers: Peers,
    leases: Leases,
    kept_logs: KeptLogs,
    draining: DrainingTasks,
    database: Database,
    instructions: mpsc::Sender<Instruction>,
    tracker: TaskTracker,
    /// Cancelled when the node leaves the swarm.
    leaves: CancellationToken,
    /// Ends only the session and the tunnels.
    stop_agent: CancellationToken,
    /// Tells the managers that the machine shuts down.
    report_shutdown: CancellationToken,
    /// Ends everything.
    stop: CancellationToken,
    /// The task that writes the database.
    database_writer: JoinHandle<()>,
}

impl Worker {
    /// Adopts the containers that run on this node and starts to look for a manager. Returns at once. Must be called
    /// within a tokio runtime.
    pub fn start(config: Config) -> Result<Self, Error> {
        let (database, saved, database_writer) = Database::open(&config.data_root.join(FOLDER))?;
        let node = config.node_info();
        let stop = CancellationToken::new();
        let underlay = saved.underlay.as_deref().and_then(Underlay::parse);
        let networks = config.engine.networks.clone();
        let cache = directory_cache(&database, &saved, networks.claims().networks());
        networks.join(Membership { node: config.node_id.clone(), underlay, cache });
        let (local_tasks_sender, local_tasks) = watch::channel(LocalTasks::new());
        let (instructions, instruction_receiver) = mpsc::channel(MAX_INSTRUCTIONS);
        let (session_sender, session) = watch::channel(SessionView::default());
        let (address_sender, tunnel_address) = watch::channel(TunnelAddress::default());
        let peers = Peers::new(config.node_id.clone(), config.peer_endpoint.clone());
        let gate = Gate::new(networks.kernel().fences());
        let leases = Leases::new(config.node_id.clone(), gate, database.clone(), peers.clone());
        let worker = Self {
            session,
            tunnel_address,
            local_tasks,
            statuses: TaskStatuses::default(),
            networks,
            peers,
            leases,
            kept_logs: KeptLogs::new(&config.data_root),
            draining: DrainingTasks::default(),
            database,
            instructions,
            tracker: TaskTracker::new(),
            leaves: CancellationToken::new(),
            stop_agent: stop.child_token(),
            report_shutdown: CancellationToken::new(),
            stop,
            database_writer,
        };
        worker.tracker.spawn(worker.leases.resume(saved.leases));
        let supervisor = Supervisor::new(worker.runner_context(&config, node.clone()), local_tasks_sender);
        let (adopted, is_adopted) = oneshot::channel();
        let supervision = supervisor.run(saved.tasks, instruction_receiver, adopted, worker.stop.clone());
        worker.tracker.spawn(supervision);
        let kernel = worker.networks.kernel().clone();
        let paths = async move { Some(kernel.wireguard()?.maintain().await) };
        worker.tracker.spawn(worker.stop_agent.clone().run_until_cancelled_owned(Box::pin(paths)));
        worker.tracker.spawn(worker.stop.clone().run_until_cancelled_owned(worker.peers.clone().listen()));
        worker
            .tracker
            .spawn(worker.stop.clone().run_until_cancelled_owned(worker.kept_logs.clone().maintain()));
        if let Some(copies) = config.engine.copies.clone() {
            let hooks = async move { copies.run_pending_hooks().await };
            worker.tracker.spawn(worker.stop.clone().run_until_cancelled_owned(hooks));
        }
        if let Some(dial) = &config.dial {
            let context = worker.session_context(&config, dial.clone(), node, address_sender);
            let agent = Agent::new(context, saved.managers, &config.managers, session_sender);
            worker.tracker.spawn(run_agent(
                agent,
                is_adopted,
                worker.stop_agent.clone(),
                worker.leaves.clone(),
            ));
        }
        Ok(worker)
    }

    fn runner_context(&self, config: &Config, node: Arc<NodeInfo>) -> RunnerContext {
        RunnerContext {
            containers: config.engine.containers.clone(),
            disk: config.engine.disk.clone(),
            networks: self.networks.clone(),
            draining: self.draining.clone(),
            statuses: self.statuses.clone(),
            database: self.database.clone(),
            gate: Arc::clone(&self.leases.gate),
            data: Default::default(),
            kept_logs: self.kept_logs.clone(),
            node,
            starts: Arc::new(Semaphore::new(config.parallel_starts.max(1))),
            shutdown: CancellationToken::new(),
        }
    }

    fn session_context(
        &self,
        config: &Config,
        dial: Arc<dyn Dial>,
        node: Arc<NodeInfo>,
        address_sender: watch::Sender<TunnelAddress>,
    ) -> SessionContext {
        let logs = LogPublisher {
            networks: self.networks.clone(),
            node: config.node_id.clone(),
            containers: config.engine.containers.clone(),
            local_tasks: self.local_tasks.clone(),
            kept: self.kept_logs.clone(),
        };
        let services = config.engine.services.clone();
        services.expect_manager();
        SessionContext {
            dial: dial.clone(),
            local_manager: config.local_manager.clone(),
            containers: config.engine.containers.clone(),
            services,
            conditions: config.engine.conditions.clone(),
            token_execs: config.engine.token_execs.clone(),
            disk: config.engine.disk.clone(),
            node,
            tunnel_address: TunnelAddressMonitor::new(
                config.data_path_addr,
                Some(dial.clone()),
                self.networks.kernel().clone(),
                address_sender,
            ),
            statuses: self.statuses.clone(),
            instructions: self.instructions.clone(),
            networks: self.networks.clone(),
            draining: self.draining.clone(),
            logs,
            leases: self.leases.clone(),
            peers: self.peers.clone(),
            tunnels: self.tunnels(config),
            tls: config.tls.clone(),
            database: self.database.clone(),
            route_reports: Default::default(),
            shutdown: self.report_shutdown.clone(),
        }
    }

    fn tunnels(&self, config: &Config) -> Tunnels {
        let destinations = Destinations {
            engine_socket: config.tunnel_socket.clone(),
            upgrade_socket: config.upgrade_socket.clone(),
            containers: config.engine.containers.clone(),
            disk: config.engine.disk.clone(),
            peers: self.peers.clone(),
            kept_logs: self.kept_logs.clone(),
            commands: Commands::new(config, self.peers.clone()),
        };
        Tunnels::new(destinations, self.tracker.clone(), self.stop_agent.clone())
    }

    /// The session's information about this node and the managers.
    pub fn session(&self) -> watch::Receiver<SessionView> {
        self.session.clone()
    }

    /// The address of this node's VXLAN tunnels.
    pub fn tunnel_address(&self) -> watch::Receiver<TunnelAddress> {
        self.tunnel_address.clone()
    }

    pub fn stats(&self) -> Stats {
        self.stats_reader()()
    }

    /// A function that returns the present figures, for parts of the node that do not own the worker.
    pub fn stats_reader(&self) -> impl Fn() -> Stats + Send + Sync + use<> {
        let (local_tasks, statuses, networks) =
            (self.local_tasks.clone(), self.statuses.clone(), self.networks.clone());
        move || Stats {
            tasks: local_tasks.borrow().len(),
            tasks_running: statuses.count(TaskState::Running),
            network_mended: networks.mended(),
        }
    }

    /// A handle of the node's networking, for parts of the node that do not own the worker.
    pub fn networks(&self) -> Networks {
        self.networks.clone()
    }

    /// The names of the volumes that fail over if this node is lost.
    pub fn leased_volumes(&self) -> Vec<String> {
        self.leases.gate.leased_volumes().iter().map(ToString::to_string).collect()
    }

    /// Stops the worker. Its tasks go on, and the next start adopts them.
    pub async fn stop(self) {
        self.leases.stop().await;
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
        self.networks.release().await;
        let Self { database, instructions, leases, database_writer, .. } = self;
        // The writer ends when all handles of the database are dropped and everything is written.
        drop((database, instructions, leases));
        let _ = database_writer.await;
    }

    /// Ends all tasks because the machine shuts down, and has the managers replace them. Their records and output stay.
    pub async fn evacuate(&self) {
        self.report_shutdown.cancel();
        let mut session = self.session.clone();
        let by_managers = async {
            let is_reported = |view: &SessionView| view.node.as_ref().is_some_and(Node::is_shutting_down);
            if session.wait_for(is_reported).await.is_ok() {
                self.statuses.until_all_ended().await;
            }
        };
        // The managers may be off too, or of a release that does not know shutdowns.
        let _ = tokio::time::timeout(EVACUATION_TIMEOUT, by_managers).await;
        let (ended, all_ended) = oneshot::channel();
        let _ = self.instructions.send(Instruction::EndAll(ended)).await;
        let _ = all_ended.await;
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, self.statuses.until_all_acknowledged()).await;
        self.leases.hand_over().await;
    }

    /// Ends all tasks of a node that leaves the swarm, reports that to a manager if there is a session, and removes
    /// everything that belongs to the tasks. Takes as long as their grace periods and the runtime need; the caller has
    /// to limit that.
    pub async fn shutdown(self) -> Result<(), Error> {
        // The supervisor receives instructions until `stop` at the end, so they cannot fail.
        let _ = self.instructions.send(Instruction::StopAll).await;
        self.statuses.until_all_ended().await;
        // The session tells the managers that the addresses of users' containers are free.
        self.networks.claims().leave().await;
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, self.statuses.until_all_acknowledged()).await;
        self.leases.stay_armed();
        self.leases.stop().await;
        self.leaves.cancel();
        self.stop_agent.cancel();
        let (removed, all_removed) = oneshot::channel();
        let _ = self.instructions.send(Instruction::RemoveAll(removed)).await;
        let _ = all_removed.await;
        self.kept_logs.remove_all().await;
        let networks_removed = self.networks.clear().await;
        self.networks.set_wireguard(None).await;
        if let Err(error) = self.database.write(vec![Change::Clear]).await {
            // The tasks are gone all the same, and a node that leaves removes the file.
            tracing::warn!(error = with_causes(&error), "cannot clear the local database");
        }
        self.stop().await;
        networks_removed?;
        Ok(())
    }
}

/// Fails if a newer release has written the local database. Other faults are left to [`Worker::start`].
pub fn check_format(data_root: &Path) -> Result<(), Error> {
    Ok(database::check_format(&data_root.join(FOLDER))?)
}

/// Removes the local database, whose content the managers send again. No worker may be running.
pub fn discard_database(data_root: &Path) -> std::io::Result<()> {
    std::fs::remove_dir_all(data_root.join(FOLDER))
}

/// Connects the copy of the network directory with the database. It keeps the networks of the tasks that the node has,
/// and those that are `used` otherwise.
fn directory_cache(database: &Database, saved: &SavedState, mut used: BTreeSet<NetworkId>) -> CacheWriter {
    let tasks = saved.tasks.iter().filter_map(|(task, _)| task_network::from_task(task).ok());
    tasks.for_each(|network| used.extend(network.networks().cloned()));
    let database = database.clone();
    let write = move |writes| {
        let database = database.clone();
        async move { database.write(vec![Change::Directory(writes)]).await }
    };
    CacheWriter::new(&saved.directory, |network| used.contains(network), write)
}

/// Runs the agent once the containers of this node are adopted. Before that, the node cannot accept assignments.
async fn run_agent(
    agent: Agent,
    is_adopted: oneshot::Receiver<()>,
    stop: CancellationToken,
    leaves: CancellationToken,
) {
    if let Some(Ok(())) = stop.run_until_cancelled(is_adopted).await {
        agent.run(stop, leaves).await;
    }
}
