//! Tasks, and their specs.

use super::common::Driver;
use super::container_spec::ContainerSpec;
use super::{Fields, Nanoseconds};

const ENDED: [&str; 6] = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];

objects! {
    pub struct Task {
        id: String = "ID",
        created_at: String = "CreatedAt",
        service_id: String = "ServiceID",
        /// Docker shows none for a global service.
        slot: Option<u64> = "Slot",
        /// Empty until the task is scheduled.
        node_id: String = "NodeID",
        spec: TaskSpec = "Spec",
        desired_state: String = "DesiredState",
        status: TaskStatus = "Status",
    }

    pub struct TaskStatus {
        state: String = "State",
        error: String = "Err",
        container: ContainerStatus = "ContainerStatus",
    }

    pub struct ContainerStatus {
        id: String = "ContainerID",
    }

    pub struct TaskSpec {
        container: ContainerSpec = "ContainerSpec",
        resources: Option<ResourceRequirements> = "Resources",
        restart_policy: Option<RestartPolicy> = "RestartPolicy",
        placement: Option<Placement> = "Placement",
        networks: Vec<Attachment> = "Networks",
        log_driver: Option<Driver> = "LogDriver",
        force_update: Option<u64> = "ForceUpdate",
        runtime: Option<String> = "Runtime",
    }

    pub struct ResourceRequirements {
        limits: Option<Resources> = "Limits",
        reservations: Option<Resources> = "Reservations",
    }

    pub struct Resources {
        nano_cpus: Option<i64> = "NanoCPUs",
        memory_bytes: Option<i64> = "MemoryBytes",
        pids: Option<i64> = "Pids",
    }

    pub struct RestartPolicy {
        condition: Option<String> = "Condition",
        delay: Option<Nanoseconds> = "Delay",
        max_attempts: Option<u64> = "MaxAttempts",
        window: Option<Nanoseconds> = "Window",
    }

    pub struct Placement {
        constraints: Vec<String> = "Constraints",
        preferences: Vec<Preference> = "Preferences",
        max_replicas: Option<u64> = "MaxReplicas",
        platforms: Vec<Fields> = "Platforms",
    }

    pub struct Preference {
        spread: Option<Spread> = "Spread",
    }

    pub struct Spread {
        descriptor: Option<String> = "SpreadDescriptor",
    }

    pub struct Attachment {
        /// The id or the name of a network.
        target: String = "Target",
        aliases: Vec<String> = "Aliases",
    }
}

impl Task {
    pub fn is_running(&self) -> bool {
        self.status.state == "running" && self.desired_state == "running"
    }

    /// Returns whether a node has the task, and has not reported its end.
    pub fn may_run(&self) -> bool {
        !self.node_id.is_empty() && !ENDED.contains(&self.status.state.as_str())
    }

    /// Returns the id of the container that the task has or had.
    pub fn container_id(&self) -> Option<&str> {
        let id = self.status.container.id.as_str();
        if id.is_empty() { None } else { Some(id) }
    }
}
