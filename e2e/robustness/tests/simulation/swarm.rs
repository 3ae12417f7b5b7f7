//! Puts a manager and four workers together, and runs them while the operator types or waits.

mod incidents;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use identity::{Connection, Peer, RootCa, Signers};
use manager::Manager;
use manager::features::cluster::{FirstNode, Init, NetworkDefaults};
use manager::features::copies::recovery::force_new_cluster;
use proto::Clock;
use proto::model::{self, Availability, ClusterSpec, NodeId, NodeSpec, NodeStatus, Role};
use raft_store::{Actor, Leadership, Object, Store, Term, Transaction, View};
use robustness::{Command, Event, MANAGER, Node, Output, Swarm, Task, WORKERS};
use tokio::net::UnixListener;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::network::{self, Port};
use crate::node::{CLUSTER, Machine};
use crate::{host, local_api};

/// No node pulls it, and the process has no network.
const IMAGE: &str = "192.0.2.100:5000/app:1";
/// The operator presses Ctrl-C after this time.
const PATIENCE: Duration = Duration::from_secs(40);
/// The most time that passes while bytes are in a unix socket. Paused time would skip to the next timer.
const SOCKET_LATENCY: Duration = Duration::from_millis(20);
/// A store in memory has one member, with this id.
const RAFT_ID: u64 = 1;

pub struct Simulation {
    runtime: Runtime,
    shared_folder: PathBuf,
    parts: Parts,
}

struct Parts {
    port: Port,
    machines: BTreeMap<Node, Machine>,
    store: Store,
    /// The token closes its socket.
    manager: Option<(Manager, CancellationToken)>,
    saved: View,
    term: u64,
}

impl Simulation {
    pub fn start(folder: &Path) -> Self {
        restic::stand_in::install(crate::storage::run);
        let shared_folder = folder.join("shared");
        fs::create_dir(&shared_folder).unwrap();

        let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        let parts = runtime.block_on(Parts::start(folder));
        Self { runtime, shared_folder, parts }
    }
}

impl Simulation {
    /// Returns whether the command has succeeded in time.
    async fn run(&self, arguments: Vec<&str>, patience: Duration) -> bool {
        let host = format!("--host=unix://{}", self.machine(MANAGER).socket().display());
        let line = Vec::from_iter(["swarmctl", &host].into_iter().chain(arguments).map(OsString::from));
        self.over_sockets(timeout(patience, Box::pin(cli::run(line)))).await == Ok(ExitCode::SUCCESS)
    }

    async fn over_sockets<T>(&self, work: impl Future<Output = T>) -> T {
        let ticker = self.parts.port.tasks.spawn(tick());
        let result = work.await;
        ticker.abort();
        result
    }

    pub fn machine(&self, node: Node) -> &Machine {
        &self.parts.machines[&node]
    }
}

impl Swarm for Simulation {
    fn swarmctl(&mut self, arguments: &[&str]) -> Output {
        let (is_success, stdout, stderr) =
            host::capture(|| self.runtime.block_on(self.run(arguments.into(), PATIENCE)));
        Output { is_success, stdout, stderr }
    }

    fn overlap(&mut self, commands: &[Command]) -> Vec<bool> {
        let running = commands.iter().map(async |Command { delay, line }| {
            sleep(*delay).await;
            self.run(line.split_whitespace().collect(), 3 * PATIENCE).await
        });
        host::capture(|| self.runtime.block_on(join_all(running))).0
    }

    fn cause(&mut self, event: Event) {
        self.runtime.block_on(Box::pin(self.parts.cause(event)));
    }

    fn wait(&mut self, duration: Duration) {
        self.runtime.block_on(async {
            // Otherwise the whole time would pass before the nodes hear of the files that the operator has written.
            sleep(SOCKET_LATENCY).await;
            sleep(duration).await;
        });
    }

    fn now(&self) -> SystemTime {
        let _context = self.runtime.enter();
        SystemTime::now()
    }

    fn is_simulated(&self) -> bool {
        true
    }

    fn tasks(&mut self) -> Vec<Task> {
        self.parts.machines.values().flat_map(Machine::tasks).collect()
    }

    fn volumes(&self, node: Node) -> PathBuf {
        self.parts.machines[&node].data_root.join("volumes")
    }

    fn shared_folder(&self) -> &Path {
        &self.shared_folder
    }

    fn image(&self) -> &str {
        IMAGE
    }
}

impl Parts {
    async fn start(folder: &Path) -> Self {
        host::follow_paused_clock();
        let port = Port::default();
        let mut machines = BTreeMap::new();
        for node in [MANAGER].into_iter().chain(WORKERS) {
            machines.insert(node, Machine::new(node, folder, &port).await);
        }

        let store = Store::in_memory();
        store.bootstrap(first_objects(&machines)).await.unwrap();
        let mut parts = Self { port, machines, saved: store.view(), store, manager: None, term: 1 };
        parts.start_manager(Clock::system());
        parts.machines.values_mut().for_each(Machine::start_daemon);
        sleep(Duration::from_secs(2)).await;
        parts
    }

    fn machine(&mut self, node: Node) -> &mut Machine {
        self.machines.get_mut(&node).unwrap()
    }

    async fn cause(&mut self, event: Event) {
        match event {
            Event::PowerOff(node) => self.machine(node).power_off().await,
            Event::PowerOn(node) => self.machine(node).power_on(),
            Event::Isolate(node) => self.machine(node).cable.pull(),
            Event::Reconnect(node) => self.machine(node).cable.plug_in(),
            Event::LoseQuorum => self.store.set_leadership(Leadership { leading: None, leader: None }),
            Event::RegainQuorum => {
                self.term += 1;
                self.store
                    .set_leadership(Leadership { leading: Some(Term(self.term)), leader: Some(RAFT_ID) });
            }
            Event::WrongClock => {
                self.stop_manager().await;
                self.start_manager(Clock::new(|| SystemTime::now() + Duration::from_hours(30 * 24)));
                sleep(Duration::from_secs(20)).await;
                self.stop_manager().await;
                self.start_manager(Clock::system());
            }
            Event::Pause(duration) => self.pause(duration).await,
            Event::SaveState => self.saved = self.store.view(),
            Event::RestoreState => self.restore_state().await,
        }
    }

    async fn pause(&mut self, duration: Duration) {
        self.stop_manager().await;
        let mut stopped = Vec::new();
        for (node, machine) in &mut self.machines {
            stopped.extend(machine.stop_daemon().await.then_some(*node));
        }

        tokio::time::advance(duration).await;
        self.start_manager(Clock::system());
        stopped.into_iter().for_each(|node| self.machine(node).start_daemon());
    }

    /// The manager's machine leaves the swarm, and restores it as a new node.
    async fn restore_state(&mut self) {
        self.stop_manager().await;
        let machine = self.machine(MANAGER);
        machine.stop_daemon().await;
        worker::discard_database(&machine.data_root).unwrap();
        machine.id = NodeId::from_random(rand::random());

        let id = machine.id.clone();
        self.store = Store::in_memory_from(self.saved.clone(), Clock::system(), id.clone(), "");
        let replace = |tx: &mut Transaction| {
            force_new_cluster::replace_managers(tx, first_node(id.clone()), &MANAGER.to_string());
            Ok::<_, Infallible>(())
        };
        self.store.update(&Actor::System, replace).await.unwrap();

        self.start_manager(Clock::system());
        self.machine(MANAGER).start_daemon();
    }

    fn start_manager(&mut self, clock: Clock) {
        let machine = &self.machines[&MANAGER];
        let addr = network::manager_address();
        self.store = Store::in_memory_from(self.store.view(), clock.clone(), machine.id.clone(), &addr);
        let manager = Manager::start(manager::Config {
            store: self.store.clone(),
            cluster: CLUSTER.into(),
            node: machine.id.clone(),
            dial: machine.dialer(),
            ping: Box::new(manager::NoPing),
            signers: Arc::new(Signers::anonymous(clock.clone())),
            clock,
            own_images: None,
            own_daemon: None,
        });
        self.port.open(manager.routes_tcp());

        let _ = fs::remove_file(machine.socket());
        let listener = UnixListener::bind(machine.socket()).unwrap();
        let routes = local_api::with_node_api(manager.routes_local(), CLUSTER, &machine.id);
        let port = self.port.clone();
        let closed = CancellationToken::new();
        let broken = [closed.clone(), closed.clone()];
        self.port.tasks.spawn(closed.clone().run_until_cancelled_owned(async move {
            while let Ok((client, _)) = listener.accept().await {
                port.serve(client, routes.clone(), Connection::new(Peer::Local, None), broken.clone());
            }
        }));
        self.manager = Some((manager, closed));
    }

    async fn stop_manager(&mut self) {
        let (manager, closed) = self.manager.take().unwrap();
        closed.cancel();
        self.port.close();
        manager.stop().await;
    }
}

/// Keeps paused time from skipping ahead while bytes are in a unix socket.
async fn tick() {
    loop {
        sleep(SOCKET_LATENCY).await;
    }
}

fn first_node(id: NodeId) -> FirstNode {
    let addr = network::manager_address();
    FirstNode { id, availability: Availability::Drain, raft_id: RAFT_ID, addr, certificate: Vec::new() }
}

/// A new swarm that the workers have just joined.
fn first_objects(machines: &BTreeMap<Node, Machine>) -> Vec<Object> {
    // The simulated nodes have addresses that count as public.
    let mut spec = ClusterSpec { underlay: Some(proto::model::Underlay::Plain), ..ClusterSpec::default() };
    // Heartbeats would take most of the CPU time. Three periods must fit into the operator's wait after a fault.
    spec.dispatcher.heartbeat_period = Duration::from_secs(12);

    let init = Init {
        cluster: CLUSTER.into(),
        spec,
        root_ca: &RootCa::generate(SystemTime::now()).unwrap(),
        unlock_key: None,
        network: NetworkDefaults::default(),
        node: first_node(machines[&MANAGER].id.clone()),
    };
    let mut objects = manager::features::cluster::create(init).unwrap();

    let Some(Object::Node(manager)) = objects.last().cloned() else { panic!("the node comes last") };
    objects.extend(WORKERS.map(|node| Object::from(new_worker(machines[&node].id.clone(), &manager))));
    objects
}

fn new_worker(id: NodeId, manager: &model::Node) -> model::Node {
    model::Node {
        id,
        spec: NodeSpec { desired_role: Role::Worker, ..NodeSpec::default() },
        description: None,
        attachments: Vec::new(),
        status: NodeStatus::default(),
        manager: None,
        certificate: model::Certificate { role: Role::Worker, ..manager.certificate.clone() },
        role: Role::Worker,
        ..manager.clone()
    }
}
