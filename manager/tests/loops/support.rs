//! A store in memory with a clock that follows tokio's, and objects to put into it.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use manager::control::orchestrator::{IncrementalOrchestrator, Orchestrator};
use manager::infra::reconcile::{Plan, Reconciler, WorkItems};
use proto::Clock;
use proto::capabilities::{self, Capabilities};
use proto::model::*;
use proto::model::{Mount, MountType};
use raft_store::{Actor, Object, Store, Transaction};

pub const SECOND: Duration = Duration::from_secs(1);

type OrchestratorPlan = Plan<<Orchestrator as Reconciler>::Item, <Orchestrator as Reconciler>::Action>;

pub struct World {
    pub store: Store,
    pub clock: Clock,
    /// Plans beside the orchestrator in every test, and must agree with it.
    incremental: IncrementalOrchestrator,
}

impl World {
    pub fn new() -> Self {
        let (wall, start) =
            (SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000), tokio::time::Instant::now());
        let clock = Clock::new(move || wall + start.elapsed());
        Self {
            store: Store::in_memory_with_clock(clock.clone()),
            clock,
            incremental: IncrementalOrchestrator::with_min_replicas(0),
        }
    }

    /// Makes a world with a cluster object and `count` ready nodes: n1, n2, …
    pub async fn with_nodes(count: usize) -> Self {
        let world = Self::new();
        world.put(cluster()).await;
        for n in 1..=count {
            world.put(node(&format!("n{n}"))).await;
        }
        world
    }

    pub fn now(&self) -> SystemTime {
        self.clock.now()
    }

    pub async fn put(&self, object: impl Into<Object>) {
        let object = object.into();
        self.write(|tx| tx.create(object.clone())).await;
    }

    pub async fn write(&self, mut change: impl FnMut(&mut Transaction) + Send) {
        let write = |tx: &mut Transaction| {
            change(tx);
            Ok::<_, std::convert::Infallible>(())
        };
        self.store.update(&Actor::System, write).await.expect("the test writes what the store admits");
    }

    pub async fn change_node(&self, id: &str, change: impl Fn(&mut Node) + Send + Sync) {
        let id = NodeId::from(id);
        self.write(|tx| {
            let mut node = Node::clone(tx.node(&id).expect("the node exists"));
            change(&mut node);
            tx.update(node);
        })
        .await;
    }

    /// Changes the spec as the API does: with a new version, and without the status of the last update.
    pub async fn change_spec(&self, name: &str, change: impl Fn(&mut ServiceSpec) + Send + Sync) {
        self.write(|tx| {
            let mut service = Service::clone(tx.services().by_name(name).expect("the service exists"));
            let mut spec = ServiceSpec::clone(&service.spec);
            change(&mut spec);
            service.previous_spec = Some(service.spec);
            service.spec = Arc::new(spec);
            service.spec_version += 1;
            service.update_status = None;
            tx.update(service);
        })
        .await;
    }

    pub async fn scale(&self, name: &str, replicas: u64) {
        self.change_spec(name, |spec| spec.mode = Mode::Replicated { replicas }).await;
    }

    pub async fn change_task(&self, id: &TaskId, change: impl Fn(&mut Task) + Send + Sync) {
        self.write(|tx| {
            let mut task = Task::clone(tx.task(id).expect("the task exists"));
            change(&mut task);
            tx.update(task);
        })
        .await;
    }

    pub async fn observe(&self, id: &TaskId, state: TaskState) {
        let now = self.now();
        self.change_task(id, |task| {
            task.status.state = state;
            task.status.timestamp = now;
        })
        .await;
    }

    pub fn service(&self, name: &str) -> Arc<Service> {
        Arc::clone(self.store.view().services().by_name(name).expect("the service exists"))
    }

    pub async fn change_service(&self, name: &str, change: impl Fn(&mut Service) + Send + Sync) {
        let mut service = Service::clone(&self.service(name));
        change(&mut service);
        self.write(|tx| tx.update(service.clone())).await;
    }

    pub async fn set_history_limit(&self, limit: u64) {
        let mut cluster = Cluster::clone(self.store.view().cluster().expect("the cluster exists"));
        cluster.spec.orchestration.task_history_retention_limit = limit;
        self.write(|tx| tx.update(cluster.clone())).await;
    }

    pub fn tasks(&self, service: &str) -> Vec<Arc<Task>> {
        let view = self.store.view();
        view.tasks().iter().filter(|task| task.service.as_str() == service).cloned().collect()
    }

    /// The tasks whose desired state is at most Running, in the order of their slots.
    pub fn live(&self, service: &str) -> Vec<Arc<Task>> {
        let mut live = self.tasks(service);
        live.retain(|task| task.desired <= TaskState::Running);
        live.sort_by_key(|task| (task.slot, task.node.clone()));
        live
    }

    pub fn actions<R: Reconciler>(&self, reconciler: &R) -> Vec<R::Action> {
        let view = self.store.view();
        let now = self.now();
        let plan = reconciler.plan(&view, &WorkItems::All, now);

        if R::NAME == Orchestrator::NAME {
            let expected: &OrchestratorPlan =
                <dyn Any>::downcast_ref(&plan).expect("loops have unique names");
            let incremental = self.incremental.plan(&view, &WorkItems::All, now);
            assert_eq!(incremental.actions, expected.actions);
            assert_eq!(incremental.wake_ups, expected.wake_ups);
        }
        plan.actions
    }

    /// Plans and commits once, and says how many actions there were.
    pub async fn step<R: Reconciler>(&self, reconciler: &R) -> usize {
        let actions = self.actions(reconciler);
        let now = self.now();
        self.write(|tx| actions.iter().for_each(|action| reconciler.apply(action, now, tx))).await;
        actions.len()
    }

    /// Takes a step, after which there must be no action left.
    pub async fn settle<R: Reconciler>(&self, reconciler: &R) -> usize {
        let count = self.step(reconciler).await;
        if count > 0 {
            let again = self.actions(reconciler);
            assert!(again.is_empty(), "{} plans again: {again:?}", R::NAME);
        }
        count
    }
}

pub fn cluster() -> Cluster {
    Cluster {
        id: "cluster".into(),
        meta: Meta::default(),
        spec: ClusterSpec::default(),
        root_ca: RootCa::default(),
        default_address_pools: vec!["10.0.0.0/8".parse().unwrap()],
        unlock_key: None,
        subnet_size: 24,
        vxlan_port: 4789,
        is_ingress_removed: false,
        release_keys: Vec::new(),
        recovery: None,
        replaced_nodes: Vec::new(),
    }
}

pub fn node(id: &str) -> Node {
    Node {
        id: id.into(),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        description: Some(NodeDescription {
            hostname: id.into(),
            platform: Platform { architecture: "x86_64".into(), os: "linux".into() },
            nano_cpus: 4_000_000_000,
            memory_bytes: 8 << 30,
            engine: EngineDescription::default(),
            tls: None,
            generic_resources: Default::default(),
        }),
        status: NodeStatus { state: NodeState::Ready, ..NodeStatus::default() },
        manager: None,
        certificate: Certificate::default(),
        role: Role::Worker,
        attachments: Vec::new(),
        taken_ports: Vec::new(),
        owes_inventory: false,
        wireguard: None,
        containers: Vec::new(),
    }
}

/// A node of this version.
pub fn capable_node(id: &str) -> Node {
    let mut node = node(id);
    let labels = &mut node.description.as_mut().unwrap().engine.labels;
    labels.insert(capabilities::LABEL.into(), Capabilities::OWN.to_string());
    node
}

/// Replicated; its id is its name.
pub fn service(name: &str, replicas: u64) -> Service {
    Service {
        id: name.into(),
        meta: Meta::default(),
        spec: Arc::new(ServiceSpec {
            annotations: Annotations { name: name.into(), ..Annotations::default() },
            task: Arc::new(TaskSpec::default()),
            mode: Mode::Replicated { replicas },
            ..Default::default()
        }),
        spec_version: 1,
        previous_spec: None,
        endpoint: Endpoint::default(),
        update_status: None,
        job_status: None,
        rebalance_status: None,
        kept_attachments: Vec::new(),
        scalings: Vec::new(),
        stopped_at: None,
        one_off: None,
        spec_written_after: 0,
    }
}

pub fn spec_of(service: &mut Service) -> &mut ServiceSpec {
    Arc::make_mut(&mut service.spec)
}

pub fn task_spec_of(service: &mut Service) -> &mut TaskSpec {
    Arc::make_mut(&mut spec_of(service).task)
}

pub fn set_image(spec: &mut ServiceSpec, image: &str) {
    Arc::make_mut(&mut spec.task).container.image = image.into();
}

pub fn mount(service: &mut Service, kind: MountType, source: &str) {
    let mount = Mount { kind, source: source.into(), ..Default::default() };
    task_spec_of(service).container.mounts.push(mount);
}

pub fn attach(service: &mut Service, network: &str) {
    task_spec_of(service).networks.push(AttachmentConfig {
        network: network.into(),
        aliases: Vec::new(),
        addresses: Vec::new(),
        options: BTreeMap::new(),
    });
}

/// Its id is its name.
pub fn network(name: &str, subnets: &[&str]) -> Network {
    let config = |subnet: &&str| IpamConfig {
        subnet: subnet.parse().unwrap(),
        range: None,
        gateway: None,
        reserved: BTreeMap::new(),
    };
    Network {
        id: name.into(),
        meta: Meta::default(),
        spec: NetworkSpec {
            annotations: Annotations { name: name.into(), ..Annotations::default() },
            ipam: subnets.iter().map(config).collect(),
            ..NetworkSpec::default()
        },
        state: None,
    }
}

pub fn addresses_of(task: &Task) -> Vec<String> {
    task.attachments.iter().flat_map(|a| &a.addresses).map(ToString::to_string).collect()
}
