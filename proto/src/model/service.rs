//! Services: a spec, and the rules by which tasks are made from it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::{
    Annotations, Attachment, Autoscale, Endpoint, EndpointMode, JobStatus, Meta, NetworkId, OneOff, Policy,
    PortConfig, RebalanceStatus, Route, ScaleMetric, Scaling, Schedule, ServiceId, Slot, TaskSpec,
    UpdateConfig, UpdateState, UpdateStatus, VolumeName,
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
    /// A client of Docker's API has sent `Limits` without any limit. It affects only what that API shows.
    pub has_empty_limits: bool,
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
