//! Services.

use docker_json::answer::common::Map;
use proto::model::STACK_LABEL;
use serde_json::Number;

use super::common::Version;
use super::container_spec::ContainerSpec;
use super::mount::Mount;
use super::task::{Attachment, TaskSpec};
use super::{Fields, Nanoseconds};

objects! {
    pub struct Service {
        id: String = "ID",
        version: Version = "Version",
        spec: ServiceSpec = "Spec",
        previous_spec: Option<ServiceSpec> = "PreviousSpec",
        endpoint: Endpoint = "Endpoint",
    }

    pub struct Created {
        id: String = "ID",
    }

    pub struct ServiceSpec {
        name: String = "Name",
        labels: Map = "Labels",
        task: TaskSpec = "TaskTemplate",
        mode: Mode = "Mode",
        update_config: Option<UpdateConfig> = "UpdateConfig",
        rollback_config: Option<UpdateConfig> = "RollbackConfig",
        /// Older clients name the networks here, and not in the task.
        legacy_networks: Vec<Attachment> = "Networks",
        endpoint: Option<EndpointSpec> = "EndpointSpec",
    }

    /// One of the fields is present.
    pub struct Mode {
        replicated: Option<Replicated> = "Replicated",
        global: Option<Fields> = "Global",
        replicated_job: Option<ReplicatedJob> = "ReplicatedJob",
        global_job: Option<Fields> = "GlobalJob",
    }

    pub struct Replicated {
        replicas: Option<u64> = "Replicas",
    }

    pub struct ReplicatedJob {
        total_completions: Option<u64> = "TotalCompletions",
    }

    pub struct UpdateConfig {
        parallelism: Option<u64> = "Parallelism",
        delay: Option<Nanoseconds> = "Delay",
        failure_action: Option<String> = "FailureAction",
        monitor: Option<Nanoseconds> = "Monitor",
        max_failure_ratio: Option<Number> = "MaxFailureRatio",
        order: Option<String> = "Order",
    }

    pub struct EndpointSpec {
        mode: Option<String> = "Mode",
        ports: Vec<Port> = "Ports",
    }

    pub struct Endpoint {
        /// With the numbers that Docker has chosen.
        ports: Vec<Port> = "Ports",
    }

    pub struct Port {
        name: Option<String> = "Name",
        protocol: Option<String> = "Protocol",
        target: Option<u32> = "TargetPort",
        published: Option<u32> = "PublishedPort",
        mode: Option<String> = "PublishMode",
    }
}

impl Service {
    pub fn name(&self) -> &str {
        &self.spec.name
    }
}

impl ServiceSpec {
    /// A service whose only task runs on `node`, and is never restarted.
    pub fn one_shot(name: String, container: ContainerSpec, node: &str) -> Self {
        let mut spec = Self { name, ..Self::default() };
        spec.task.container = container;
        spec.task.restart_policy.get_or_insert_default().condition = Some("none".into());
        spec.add_constraint(format!("node.id=={node}"));
        spec
    }

    pub fn stack(&self) -> Option<&str> {
        self.labels.get(STACK_LABEL).map(String::as_str)
    }

    pub fn is_global(&self) -> bool {
        self.mode.global.is_some()
    }

    pub fn is_job(&self) -> bool {
        self.mode.replicated_job.is_some() || self.mode.global_job.is_some()
    }

    /// Returns 1 if the spec has no number.
    pub fn replicas(&self) -> u64 {
        self.mode.replicated.as_ref().and_then(|mode| mode.replicas).unwrap_or(1)
    }

    pub fn mounts(&self) -> &[Mount] {
        &self.task.container.mounts
    }

    pub fn attachments(&self) -> &[Attachment] {
        if self.task.networks.is_empty() { &self.legacy_networks } else { &self.task.networks }
    }

    pub fn is_attached_to(&self, target: &str) -> bool {
        self.attachments().iter().any(|attachment| attachment.target == target)
    }

    pub fn constraints(&self) -> &[String] {
        self.task.placement.as_ref().map_or(&[], |placement| &placement.constraints)
    }

    pub fn add_constraint(&mut self, constraint: String) {
        self.remove_constraint(&constraint);
        self.task.placement.get_or_insert_default().constraints.push(constraint);
    }

    pub fn remove_constraint(&mut self, constraint: &str) {
        if let Some(placement) = &mut self.task.placement {
            placement.constraints.retain(|other| other != constraint);
        }
    }
}
