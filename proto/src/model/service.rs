//! Services: a spec, and the rules by which tasks are made from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ipnet::IpNet;

use super::{
    Annotations, Attachment, Autoscale, ContainerSpec, Driver, JobStatus, Meta, Mount, NetworkId, OneOff,
    Platform, Policy, PortConfig, PortIndex, Route, ScaleMetric, Scaling, Schedule, ServiceId, Slot, TaskId,
    VolumeName,
};

#[derive(Clone, Debug, PartialEq)]
pub struct Service {
    pub id: ServiceId,
    pub meta: Meta,
    pub spec: Arc<ServiceSpec>,
    /// Grows with every change of the spec. Tasks carry the one they were made from.
    pub spec_version: u64,
    /// All versions of the service above this one have the present spec; 0 if that is not known.
    pub spec_written_after: u64,
    pub previous_spec: Option<Arc<ServiceSpec>>,
    pub endpoint: Endpoint,
    pub update_status: Option<Box<UpdateStatus>>,
    /// Present exactly for jobs.
    pub job_status: Option<Box<JobStatus>>,
    pub rebalance_status: Option<Box<RebalanceStatus>>,
    /// The autoscaler's last changes, the oldest first.
    pub scalings: Vec<Scaling>,
    /// Set while the service is stopped: it keeps its spec, and runs no task.
    pub stopped_at: Option<SystemTime>,
    /// Set for the job of a one-off task.
    pub one_off: Option<Box<OneOff>>,
    /// The addresses that slots with volumes had when the service was scaled down.
    pub kept_attachments: Vec<(Slot, Attachment)>,
}

impl Service {
    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }

    pub const fn is_stopped(&self) -> bool {
        self.stopped_at.is_some()
    }

    /// The stack whose deploys manage the service. A one-off task only has the label of its stack.
    pub fn member_of(&self) -> Option<&str> {
        self.spec.annotations.stack().filter(|_| self.one_off.is_none())
    }

    /// Returns whether a client that has read this version of the service has seen the present spec. The managers make new
    /// versions for each change of the status, which must not fail its update.
    pub fn has_spec_of_version(&self, version: u64) -> bool {
        let is_known = self.spec_written_after > 0 && version > self.spec_written_after;
        version == self.meta.version || (is_known && version < self.meta.version)
    }

    /// Returns the service at the beginning of an update to `spec`.
    #[must_use]
    pub fn with_spec(&self, spec: Arc<ServiceSpec>) -> Self {
        Self {
            spec,
            spec_version: self.spec_version + 1,
            spec_written_after: self.meta.version,
            previous_spec: Some(Arc::clone(&self.spec)),
            update_status: None,
            ..self.clone()
        }
    }

    /// The settings of the update under way, which may be a rollback: an update to the previous spec.
    pub fn update_config(&self) -> &UpdateConfig {
        let rollback = self.spec.rollback.as_deref().filter(|_| self.is_rolling_back());
        rollback.unwrap_or(&self.spec.update)
    }

    /// Returns whether a rollback is under way or paused.
    pub fn is_rolling_back(&self) -> bool {
        let state = self.update_status.as_deref().map(|status| status.state);
        matches!(state, Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused))
    }

    /// The status of the rollback, if the last update has failed and has started one.
    pub fn automatic_rollback(&self) -> Option<&UpdateStatus> {
        self.update_status.as_deref().filter(|status| status.is_automatic_rollback)
    }

    pub fn has_policy(&self) -> bool {
        self.spec.inbound.is_set() || self.spec.task.egress.is_set()
    }

    /// The networks on which the inbound rules hold. Tasks of the previous spec may still be on its networks.
    pub fn protected_networks(&self) -> impl Iterator<Item = &NetworkId> {
        let specs =
            std::iter::once(&self.spec).chain(&self.previous_spec).filter(|_| self.spec.inbound.is_set());
        specs.flat_map(|spec| &spec.task.networks).map(|config| &config.network)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceSpec {
    pub annotations: Annotations,
    pub task: Arc<TaskSpec>,
    pub mode: Mode,
    pub update: UpdateConfig,
    pub rollback: Option<Box<UpdateConfig>>,
    pub endpoint: EndpointMode,
    pub ports: Vec<PortConfig>,
    /// Only jobs have one.
    pub schedule: Option<Box<Schedule>>,
    /// A run of the job fails if it has not ended after this time.
    pub timeout: Option<Duration>,
    /// The tasks are spread evenly again when a node becomes available.
    pub rebalance_on_join: bool,
    /// A task starts only when the earlier tasks of its slot have surely ended.
    pub at_most_one: bool,
    /// A node sends connections to its own ready tasks, if it has any.
    pub prefer_local: bool,
    /// A task starts only when these are met.
    pub dependencies: Vec<Dependency>,
    /// Volumes that are placed on one node, on which all tasks then run. The service need not mount them.
    pub volume_group: Vec<VolumeName>,
    /// If it is set, the managers change the number of replicas in `mode`.
    pub autoscale: Option<Box<Autoscale>>,
    pub routes: Vec<Route>,
    /// The rules for clients on the service's overlay networks.
    pub inbound: Policy,
}

impl ServiceSpec {
    pub fn scales_on(&self, metric: ScaleMetric) -> bool {
        self.autoscale.iter().flat_map(|autoscale| &autoscale.targets).any(|target| target.metric == metric)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dependency {
    /// The name of the service.
    pub service: String,
    pub condition: Condition,
    /// It also counts as met if the service is missing or has failed.
    pub is_optional: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Started,
    /// A task runs, and has passed its health check if it has one.
    Healthy,
    /// A run of the job has completed.
    Completed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Replicated {
        replicas: u64,
    },
    /// One task on each node that fits.
    Global,
    /// One task in each of `completions` slots runs to its end.
    ReplicatedJob {
        /// 0: all.
        max_concurrent: u64,
        completions: u64,
    },
    /// One task on each node that fits runs to its end.
    GlobalJob,
}

impl Default for Mode {
    fn default() -> Self {
        Self::Replicated { replicas: 1 }
    }
}

impl Mode {
    /// The name as in `--mode`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replicated { .. } => "replicated",
            Self::Global => "global",
            Self::ReplicatedJob { .. } => "replicated-job",
            Self::GlobalJob => "global-job",
        }
    }

    /// The number of replicas of a replicated service.
    pub const fn replicas(self) -> Option<u64> {
        if let Self::Replicated { replicas } = self { Some(replicas) } else { None }
    }

    pub const fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob { .. } | Self::GlobalJob)
    }

    pub const fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}

/// The network namespace of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NetworkMode {
    /// One of its own, with the networks of the spec.
    #[default]
    Attached,
    /// That of its node.
    Host,
    /// One of its own, with only the loopback interface.
    None,
}

impl NetworkMode {
    /// Returns the mode that `--network <name>` stands for.
    pub fn of_network(name: &str) -> Self {
        [Self::Host, Self::None].into_iter().find(|mode| mode.network() == Some(name)).unwrap_or_default()
    }

    /// The name by which users choose the mode as if it were a network.
    pub const fn network(self) -> Option<&'static str> {
        match self {
            Self::Attached => None,
            Self::Host => Some("host"),
            Self::None => Some("none"),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointMode {
    /// A virtual address per network.
    #[default]
    Vip,
    /// Names resolve to the tasks' addresses.
    DnsRoundRobin,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TaskSpec {
    pub container: ContainerSpec,
    pub limits: Resources,
    pub reservations: Resources,
    /// The reserved number of each kind of generic resource.
    pub generic_resources: BTreeMap<String, u64>,
    /// Swap beside the limit of memory; -1: no limit. `None`: as much as that limit.
    pub swap_bytes: Option<i64>,
    /// 0 to 100.
    pub swappiness: Option<u8>,
    pub restart: RestartPolicy,
    pub placement: Placement,
    pub network_mode: NetworkMode,
    /// Empty unless the mode is `Attached`.
    pub networks: Vec<AttachmentConfig>,
    /// The name of a service. The task joins the network namespace of one of its tasks. The mode is then `None`.
    pub network_owner: Option<String>,
    pub log_driver: Option<Driver>,
    /// A counter; raising it replaces the tasks though nothing else changed.
    pub force_update: u64,
    /// The rules for the task's connections to the outside.
    pub egress: Policy,
}

impl TaskSpec {
    /// The service whose network, PID or IPC namespace the task joins. A valid spec names only one.
    pub fn namespace_owner(&self) -> Option<&String> {
        self.namespace_owners().next()
    }

    pub fn namespace_owners(&self) -> impl Iterator<Item = &String> {
        self.network_owner.iter().chain(self.container.pid.service()).chain(self.container.ipc.service())
    }

    pub fn has_volume_of_plugin(&self) -> bool {
        let mut drivers = self.container.mounts.iter().filter_map(Mount::volume_driver);
        drivers.any(|driver| !matches!(driver.name.as_str(), "" | "local"))
    }
}

/// 0 means: not limited, nothing reserved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    pub memory_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    pub delay: Duration,
    /// 0: no limit.
    pub max_attempts: u64,
    /// Time in which attempts are counted; zero: for ever.
    pub window: Duration,
}

impl RestartPolicy {
    /// The delay that is doubled if the policy's is shorter: doubling none would never slow a failing task down.
    const MIN_DOUBLED_DELAY: Duration = Duration::from_secs(1);
    /// The longest delay, unless the policy's is longer: after a repair a task is back within a minute.
    const MAX_DOUBLED_DELAY: Duration = Duration::from_secs(60);
    /// A failure is early within the longest delay and this time: the task may have waited that long before it started.
    const EARLY: Duration = Duration::from_secs(10);

    pub const fn restarts_after(&self, has_failed: bool) -> bool {
        match self.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => has_failed,
            RestartCondition::Any => true,
        }
    }

    /// Returns whether a failure at this age of the task makes the next delay longer.
    pub fn is_early(&self, age: Duration) -> bool {
        age <= self.longest_delay() + Self::EARLY
    }

    /// The delay after this many early failures in a row.
    pub fn delay_after(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(16);
        if doublings == 0 {
            return self.delay;
        }
        (self.delay.max(Self::MIN_DOUBLED_DELAY) * 2u32.pow(doublings)).min(self.longest_delay())
    }

    fn longest_delay(&self) -> Duration {
        self.delay.max(Self::MAX_DOUBLED_DELAY)
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: Duration::from_secs(5),
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartCondition {
    None,
    OnFailure,
    #[default]
    Any,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// Expressions as users write them: `node.labels.zone==east`.
    pub constraints: Vec<String>,
    pub preferences: Vec<Preference>,
    pub platforms: Vec<Platform>,
    /// Most tasks of the service on one node, 0: no limit.
    pub max_replicas: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preference {
    /// Spread evenly over the values of, say, `node.labels.zone`.
    Spread(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachmentConfig {
    pub network: NetworkId,
    pub aliases: Vec<String>,
    /// The requested addresses, as users write them.
    pub addresses: Vec<String>,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct UpdateConfig {
    /// Slots updated at a time, 0: all.
    pub parallelism: u64,
    /// The time that a new task must have run before the next slots are updated.
    pub delay: Duration,
    pub failure_action: FailureAction,
    /// The time for which a new task is monitored. If it ends sooner, it has failed.
    pub monitor: Duration,
    /// Part of the slots that may fail, 0 to 1.
    pub max_failure_ratio: f32,
    pub order: UpdateOrder,
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: Duration::from_secs(5),
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureAction {
    #[default]
    Pause,
    Continue,
    Rollback,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateOrder {
    #[default]
    StopFirst,
    StartFirst,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpdateStatus {
    pub state: UpdateState,
    pub started_at: Option<SystemTime>,
    pub completed_at: Option<SystemTime>,
    pub message: String,
    /// The task that has made the update or its rollback fail.
    pub failed_task: Option<TaskId>,
    /// The managers are taking a failed update back, or have done so.
    pub is_automatic_rollback: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UpdateState {
    #[default]
    Unknown,
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

/// The last request to spread the tasks evenly again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebalanceStatus {
    pub started_at: SystemTime,
    /// `None` while tasks are moved.
    pub completed_at: Option<SystemTime>,
    /// The reason why it has ended early; empty if it has not.
    pub error: String,
    /// The task whose failure has ended it.
    pub failed_task: Option<TaskId>,
}

impl RebalanceStatus {
    /// The status of a rebalance that has not failed.
    pub const fn new(started_at: SystemTime, completed_at: Option<SystemTime>) -> Self {
        Self { started_at, completed_at, error: String::new(), failed_task: None }
    }
}

/// The addresses and ports that the service was given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The mode for which it was allocated.
    pub mode: EndpointMode,
    pub virtual_ips: Vec<VirtualIp>,
    /// The ports of the spec in their order, with the published ports that were chosen: for the mesh in a service, and
    /// for host mode in a task that has a node.
    pub ports: Vec<PortConfig>,
    /// The ingress network, if the service has a route or a port in the mesh.
    pub ingress: Option<NetworkId>,
    /// In a task: one of its networks has a policy, which its node must apply first.
    pub has_policy: bool,
}

impl Endpoint {
    pub fn mesh_ports(&self) -> impl Iterator<Item = &PortConfig> {
        self.ports.iter().filter(|config| config.is_in_mesh())
    }

    pub fn host_ports(&self) -> impl Iterator<Item = &PortConfig> {
        self.ports.iter().filter(|config| !config.is_in_mesh())
    }

    /// The mesh ports of `later` that have another target here, each with the target that it has here.
    pub fn retargeted_in(&self, later: &Self) -> Vec<PortConfig> {
        if self.ports == later.ports {
            return Vec::new();
        }
        let own = PortIndex::from_iter(self.mesh_ports());
        let retargeted = |config: &PortConfig| {
            let target =
                own.overlapping(config).map(|own| own.target).min_by_key(|own| *own != config.target)?;
            (target != config.target).then(|| PortConfig { target, ..config.clone() })
        };
        later.mesh_ports().filter_map(retargeted).collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualIp {
    pub network: NetworkId,
    /// The address and the mask length of its subnet.
    pub addr: IpNet,
}
