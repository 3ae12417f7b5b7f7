//! A machine with the real worker, and with real volumes for containers that run no process.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::network::Networks;
use engine::runtime::fake::Fake;
use engine::runtime::{MountKind, Runtime as _};
use engine::{Handles, Owner};
use identity::Peer;
use proto::model::{NodeId, Role};
use robustness::{MANAGER, Node, Task};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use worker::{Config, Worker};

use crate::kernel::IdleKernel;
use crate::local_api;
use crate::network::{self, Cable, Dialer, Port};

pub const CLUSTER: &str = "simulation";

const SERVICE_LABEL: &str = "com.docker.swarm.service.name";
const BOOT_LABEL: &str = "swarm.boot-id";
/// `<service>.<slot>.<task>`
const TASK_LABEL: &str = "com.docker.swarm.task.name";

/// A running container, with more than an operator's [`Task`] tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub id: String,
    pub node: Node,
    pub service: String,
    pub slot: String,
    /// The directories of its volumes and host paths.
    pub mounts: Vec<PathBuf>,
}

pub struct Machine {
    node: Node,
    pub id: NodeId,
    pub data_root: PathBuf,
    pub cable: Cable,
    pub runtime: Arc<Fake>,
    engine: Handles,
    worker: Option<Worker>,
}

impl Machine {
    pub async fn new(node: Node, folder: &Path, port: &Port) -> Self {
        let data_root = folder.join(node.to_string());
        fs::create_dir_all(data_root.join("volumes")).unwrap();
        let (networks, work) = Networks::new(Arc::new(IdleKernel), Owner::User, CancellationToken::new());
        port.tasks.spawn(work);
        let (runtime, engine) = Fake::with_volumes(&data_root, &networks).await.unwrap();

        let id = NodeId::from_random(rand::random());
        let machine =
            Self { node, id, data_root, cable: Cable::new(node, port), runtime, engine, worker: None };
        let listener = UnixListener::bind(machine.engine_socket()).unwrap();
        port.tasks.spawn(local_api::serve_volumes(listener, machine.runtime.clone(), port.tasks.clone()));
        machine
    }

    pub fn socket(&self) -> PathBuf {
        self.data_root.join("swarmd.sock")
    }

    fn engine_socket(&self) -> PathBuf {
        self.socket().with_added_extension("docker")
    }

    pub fn dialer(&self) -> Arc<Dialer> {
        let role = if self.node == MANAGER { Role::Manager } else { Role::Worker };
        let identity = Peer::Node { id: self.id.clone(), role, cluster: CLUSTER.into() };
        Arc::new(Dialer { cable: self.cable.clone(), identity })
    }

    pub fn start_daemon(&mut self) {
        let config = Config {
            node_id: self.id.clone(),
            hostname: self.node.to_string(),
            labels: Default::default(),
            generic_resources: Vec::new(),
            tunnel_socket: self.engine_socket(),
            upgrade_socket: PathBuf::new(),
            dial: Some(self.dialer()),
            peer_endpoint: None,
            managers: vec![network::manager_address()],
            local_manager: watch::channel(None).1,
            engine: self.engine.clone(),
            data_root: self.data_root.clone(),
            data_path_addr: Some(network::address(self.node).into()),
            tls: watch::channel(Default::default()).1,
            parallel_starts: worker::PARALLEL_STARTS,
        };
        self.worker = Some(Worker::start(config).unwrap());
    }

    /// Returns whether the daemon ran. The tasks keep running.
    pub async fn stop_daemon(&mut self) -> bool {
        let Some(worker) = self.worker.take() else { return false };
        worker.stop().await;
        true
    }

    pub async fn power_off(&mut self) {
        self.cable.pull();
        self.stop_daemon().await;
        let running = self.runtime.running();
        self.runtime.power_off().await;

        // The process keeps the machine's boot id, so the containers must show that they are from an earlier boot.
        for (mut config, _) in running {
            let status = self.runtime.inspect(&config.id).await.unwrap().unwrap().status;
            config.labels.insert(BOOT_LABEL.into(), "earlier".into());
            self.runtime.put(config, status);
        }
    }

    /// As `poweroff` does: the managers learn that the tasks have ended.
    pub async fn shut_down(&mut self) {
        self.worker.as_ref().unwrap().evacuate().await;
        self.power_off().await;
    }

    /// As `swarm leave` does. The daemon next starts as a new node.
    pub async fn leave(&mut self) {
        self.worker.take().unwrap().shutdown().await.unwrap();
        worker::discard_database(&self.data_root).unwrap();
        self.id = NodeId::from_random(rand::random());
    }

    pub fn power_on(&mut self) {
        self.cable.plug_in();
        self.start_daemon();
    }

    pub fn tasks(&self) -> impl Iterator<Item = Task> {
        let running = self.runtime.running().into_iter();
        running.map(|(config, mounts)| Task {
            node: self.node,
            service: config.labels[SERVICE_LABEL].clone(),
            mounts,
            version: config.labels.get("version").and_then(|version| version.parse().ok()),
        })
    }
}

/// All machines share one file system, so each one's files at a host path are in a folder with its name there.
pub fn replicas(node: Node, runtime: &Fake) -> impl Iterator<Item = Replica> + use<> {
    runtime.running().into_iter().map(move |(config, mut mounts)| {
        for mount in &config.mounts {
            if let MountKind::Bind { source, .. } = &mount.kind {
                mounts.push(source.join(node.to_string()));
            }
        }

        let service = config.labels[SERVICE_LABEL].clone();
        let slot = config.labels[TASK_LABEL].rsplit('.').nth(1).unwrap().to_owned();
        Replica { id: config.id, node, service, slot, mounts }
    })
}
