//! Tasks: one run of one container, on one node.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use super::{
    Annotations, Attachment, Driver, Endpoint, GenericResource, Health, ImageDigest, Meta, NetworkId, NodeId,
    PortConfig, Service, ServiceId, TaskId, TaskSpec, TaskState,
};

/// Compose never gives up on a container that is slow to become healthy. A swarm must, to replace a task that hangs.
pub const SLOW_START_LIMIT: Duration = Duration::from_secs(120);

/// A task never changes its node. A replacement is another task in the same slot.
#[derive(Clone, Debug, PartialEq)]
pub struct Task {
    pub id: TaskId,
    pub meta: Meta,
    pub spec: Arc<TaskSpec>,
    /// `Service::spec_version` from which it was made.
    pub spec_version: u64,
    pub service: ServiceId,
    pub slot: Slot,
    /// Set by the scheduler, or at once for a task of a global service.
    pub node: Option<NodeId>,
    /// The name is `service.slot.id`, or `service.node.id` for global services.
    pub annotations: Annotations,
    pub service_annotations: Annotations,
    pub status: TaskStatus,
    pub desired: TaskState,
    pub attachments: Vec<Attachment>,
    /// The service's endpoint at the time of allocation.
    pub endpoint: Option<Endpoint>,
    pub log_driver: Option<Driver>,
    /// The run of its job; 0 for other services.
    pub job_iteration: u64,
    /// Set by the scheduler, for the reservations of the spec.
    pub generic_resources: Vec<GenericResource>,
    /// The task whose namespaces this one joins. Set by the scheduler.
    pub namespace_owner: Option<TaskId>,
    /// Set if the swarm holds the image, so that no registry is asked for it.
    pub swarm_image: Option<ImageDigest>,
    /// The services on its overlay networks that had to be healthy first. Its node must reach them before it starts.
    pub healthy_dependencies: Vec<ServiceId>,
}

impl Task {
    /// Returns whether the task has a node and has not ended, so that the node may need the task's networks.
    pub fn is_placed(&self) -> bool {
        self.status.state >= TaskState::Assigned && !self.status.state.is_terminal()
    }

    /// Returns whether the task's process runs, even if it is not healthy yet.
    pub fn has_process(&self) -> bool {
        let status = &self.status;
        let is_known = status.state == TaskState::Running || status.container.is_some();
        status.state.is_started() && is_known && !status.has_died()
    }

    /// Returns whether a new task of `spec` would run like this one. The login for the registry does not count once the
    /// task has its image: registries often renew their logins, and that must not replace tasks.
    pub fn satisfies(&self, spec: &TaskSpec) -> bool {
        let login = &spec.container.registry_auth;
        if self.spec.container.registry_auth == *login {
            return *self.spec == *spec;
        }
        let has_image = (TaskState::Ready..=TaskState::Failed).contains(&self.status.state);
        has_image && {
            let mut own = TaskSpec::clone(&self.spec);
            own.container.registry_auth.clone_from(login);
            own == *spec
        }
    }

    /// Returns whether a new task of the service would be like this one, so that an update need not replace it.
    pub fn is_current_for(&self, service: &Service) -> bool {
        let has_spec = || Arc::ptr_eq(&self.spec, &service.spec.task) || self.satisfies(&service.spec.task);
        self.spec_version == service.spec_version || (has_spec() && self.has_ports_of(&service.endpoint))
    }

    /// Ports of the mesh come and go without the task noticing, as long as it is on the ingress network. A task that has
    /// no endpoint yet will get the current one.
    fn has_ports_of(&self, wanted: &Endpoint) -> bool {
        let Some(own) = &self.endpoint else { return true };
        own.ingress == wanted.ingress
            && own.host_ports().count() == wanted.host_ports().count()
            && own.host_ports().zip(wanted.host_ports()).all(|(own, wanted)| own.fulfils(wanted))
            && own.retargeted_in(wanted).is_empty()
    }

    /// The time from its start in which a stack's task may become healthy, however often its check has failed. `None`
    /// outside of stacks. Only a longer start period changes that time.
    pub fn slow_start_limit(&self) -> Option<Duration> {
        self.service_annotations.stack().map(|_| SLOW_START_LIMIT)
    }

    /// Returns whether the spec switches IPv6 off in the task's namespace, which then loses its addresses of that family.
    pub fn disables_ipv6(&self) -> bool {
        let is_switch =
            |name: &str| name.split(['.', '/']).eq(["net", "ipv6", "conf", "all", "disable_ipv6"]);
        self.spec.container.sysctls.iter().any(|(name, value)| is_switch(name) && value.trim() != "0")
    }

    /// The ports that the task has on its node.
    pub fn host_ports(&self) -> impl Iterator<Item = &PortConfig> {
        self.endpoint.iter().flat_map(Endpoint::host_ports)
    }

    /// The attachments to the networks of the spec, which is all but that to the ingress network.
    pub fn requested_attachments(&self) -> impl Iterator<Item = &Attachment> {
        let ingress = self.endpoint.as_ref().and_then(|endpoint| endpoint.ingress.as_ref());
        self.attachments.iter().filter(move |attachment| Some(&attachment.network) != ingress)
    }

    /// Returns the networks to which the task is attached, each with the task's node, as long as the task is placed.
    pub fn placements(&self) -> impl Iterator<Item = (&NetworkId, &NodeId)> {
        let node = self.node.as_ref().filter(|_| self.is_placed());
        node.into_iter()
            .flat_map(|node| self.attachments.iter().map(move |attachment| (&attachment.network, node)))
    }
}

/// Numbers replicas from 1. It is 0 for global services, which have one task for each node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    pub timestamp: SystemTime,
    pub state: TaskState,
    pub message: String,
    /// The reason why the task has failed or waits; empty if it does neither.
    pub err: String,
    /// That reason for programs, which never read the two texts.
    pub cause: TaskCause,
    /// The restarts of the task's slot are used up, so no task follows this one.
    pub is_given_up: bool,
    pub container: Option<ContainerStatus>,
    /// Id of the node that reported it.
    pub applied_by: String,
    pub applied_at: Option<SystemTime>,
}

/// Why a task has failed or waits. The managers judge a service only by the failures of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TaskCause {
    /// Nothing is wrong, or nothing that any code treats in a special way.
    #[default]
    Other,
    /// The task has run, and its process has failed.
    Process,
    /// The task could not start because of its node, such as a full disk, and not because of its spec.
    Node,
    /// The registry of its image was away or busy, so the task could probably start later.
    Registry,
    /// Its node lacks the source of a bind mount. For a pending task, all nodes that could run it do.
    MissingPath,
    /// Its image has no variant for its node.
    WrongPlatform,
    /// It is pending, and its constraints rule out some nodes.
    UnmetConstraints,
    /// It is pending, and some nodes have as many replicas as they may.
    ReplicaLimit,
    /// The managers hold it back, and its message says for what it waits. Only clients see this cause.
    HeldBack,
}

impl TaskStatus {
    pub fn new(state: TaskState, message: &str, timestamp: SystemTime) -> Self {
        Self {
            timestamp,
            state,
            message: message.into(),
            err: String::new(),
            cause: TaskCause::Other,
            is_given_up: false,
            container: None,
            applied_by: String::new(),
            applied_at: None,
        }
    }

    /// Returns the time since which the task is in its state: on the clock of the managers if it is known, since the
    /// clocks of nodes differ.
    pub fn since(&self) -> SystemTime {
        self.applied_at.unwrap_or(self.timestamp)
    }

    pub fn is_node_fault(&self) -> bool {
        self.state.is_terminal() && self.cause == TaskCause::Node
    }

    pub fn is_registry_fault(&self) -> bool {
        self.state.is_terminal() && self.cause == TaskCause::Registry
    }

    pub fn is_missing_path(&self) -> bool {
        self.state.is_terminal() && self.cause == TaskCause::MissingPath
    }

    pub fn is_wrong_platform(&self) -> bool {
        self.state == TaskState::Rejected && self.cause == TaskCause::WrongPlatform
    }

    /// Forgets why the task has waited.
    pub fn clear_error(&mut self) {
        self.err.clear();
        self.cause = TaskCause::Other;
    }

    /// Returns whether its process has ended, although the task counts as running until its network is gone.
    pub fn has_died(&self) -> bool {
        self.container.as_ref().is_some_and(|container| container.pid == 0)
    }

    pub fn restarts(&self) -> u32 {
        self.container.as_ref().map_or(0, |container| container.restarts)
    }

    /// Returns the result of its health check; `None` if it has none.
    pub fn health(&self) -> Option<&Health> {
        self.container.as_ref()?.health.as_ref()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerStatus {
    pub container_id: String,
    /// 0: no process runs.
    pub pid: i32,
    pub exit_code: i32,
    /// None if it has no health check.
    pub health: Option<Health>,
    pub kept_data: Vec<super::KeptData>,
    pub mounts: super::MountFacts,
    /// The number of restarts that the node has made by itself while it reached no manager.
    pub restarts: u32,
}
