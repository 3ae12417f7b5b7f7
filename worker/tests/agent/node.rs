//! A worker with a fake runtime, a fake kernel and fake managers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use engine::network::Networks;
use engine::runtime::fake::Fake;
use engine::{Handles, Owner};
use proto::Dial;
use proto::network::Endpoint;
use proto::wire;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use worker::{Config, Worker};

use super::kernel::FakeKernel;
use super::manager::Manager;

pub struct Plain;

impl Dial for Plain {
    fn channel(&self, addr: &str) -> Channel {
        Channel::from_shared(format!("http://{addr}")).unwrap().connect_lazy()
    }
}

pub struct Node {
    pub dir: tempfile::TempDir,
    pub runtime: Arc<Fake>,
    pub kernel: Arc<FakeKernel>,
    networks: Networks,
    _engine_work: JoinSet<()>,
}

impl Node {
    pub fn new() -> Self {
        let (runtime, kernel) = (Arc::new(Fake::new()), FakeKernel::new());
        let (networks, work) = Networks::new(kernel.clone(), Owner::User, CancellationToken::new());
        Self {
            dir: tempfile::tempdir().unwrap(),
            runtime,
            kernel,
            networks,
            _engine_work: JoinSet::from_iter([work]),
        }
    }

    pub fn engine(&self, owner: Owner) -> Handles {
        Handles::new(owner, self.runtime.clone(), &self.networks, Default::default(), Default::default())
    }

    pub fn start(&self, managers: &[&Manager]) -> Worker {
        Worker::start(Config {
            node_id: "n1".into(),
            hostname: "h1".into(),
            labels: BTreeMap::new(),
            dial: Some(Arc::new(Plain)),
            managers: managers.iter().map(|manager| manager.addr.to_string()).collect(),
            engine: self.engine(Owner::SwarmTask),
            data_root: self.dir.path().to_owned(),
            data_path_addr: None,
            local_manager: tokio::sync::watch::channel(None).1,
            tls: tokio::sync::watch::channel(Default::default()).1,
            parallel_starts: 4,
            generic_resources: Default::default(),
            tunnel_socket: self.tunnel_socket(),
            upgrade_socket: Default::default(),
            peer_endpoint: None,
        })
        .unwrap()
    }

    pub fn tunnel_socket(&self) -> std::path::PathBuf {
        self.dir.path().join("tunnel.sock")
    }

    pub fn database(&self) -> std::path::PathBuf {
        Path::new(self.dir.path()).join("worker/tasks.db")
    }
}

/// A task on network `net1` with the address 10.0.9.`host`, to be run.
pub fn task(id: &str, host: u8) -> wire::Task {
    let container = wire::ContainerSpec { image: "nginx".into(), ..Default::default() };
    wire::Task {
        id: id.into(),
        service_id: "s1".into(),
        slot: 1,
        node_id: "n1".into(),
        annotations: Some(wire::Annotations { name: format!("web.1.{id}"), ..Default::default() }),
        service_annotations: Some(wire::Annotations { name: "web".into(), ..Default::default() }),
        spec: Some(wire::TaskSpec {
            runtime: Some(wire::task_spec::Runtime::Container(Box::new(container))),
            ..Default::default()
        }),
        status: Some(wire::TaskStatus { state: wire::TaskState::Assigned.into(), ..Default::default() }),
        desired_state: wire::TaskState::Running.into(),
        networks: vec![wire::NetworkAttachment {
            network: Some(network("net1")),
            addresses: vec![format!("10.0.9.{host}/24")],
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub fn desired(mut task: wire::Task, state: wire::TaskState) -> wire::Task {
    task.desired_state = state.into();
    task
}

pub fn container(task: &mut wire::Task) -> &mut wire::ContainerSpec {
    let wire::task_spec::Runtime::Container(container) =
        task.spec.as_mut().unwrap().runtime.as_mut().unwrap();
    container
}

fn network(id: &str) -> wire::Network {
    let vni = ("com.docker.network.driver.overlay.vxlanid_list".to_owned(), "4097".to_owned());
    let config =
        wire::IpamConfig { subnet: "10.0.9.0/24".into(), gateway: "10.0.9.1".into(), ..Default::default() };
    wire::Network {
        id: id.into(),
        spec: Some(wire::NetworkSpec {
            annotations: Some(wire::Annotations { name: "front".into(), ..Default::default() }),
            ..Default::default()
        }),
        driver_state: Some(wire::Driver { name: "overlay".into(), options: BTreeMap::from([vni]) }),
        ipam: Some(wire::IpamOptions { driver: None, configs: vec![config] }),
        ..Default::default()
    }
}

pub fn endpoint(task: &str, node: &str, vtep: &str, host: u8) -> Endpoint {
    Endpoint {
        task_id: task.into(),
        node_id: node.into(),
        vtep: vtep.into(),
        mac: vec![2, 0x42, 10, 0, 9, host],
        addresses: vec![format!("10.0.9.{host}")],
        ..Default::default()
    }
}
