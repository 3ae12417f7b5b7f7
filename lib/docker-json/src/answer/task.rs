//! Tasks.

use super::common::{Annotations, Driver, GenericResource, Health, Meta, Version};
use super::network::IpamConfig;
use super::service::{Port, TaskSpec};

answers! {
    pub struct Task {
        ..meta: Meta,
        ..annotations: Annotations,
        id: String = "ID",
        spec: TaskSpec = "Spec",
        service_id: String = "ServiceID",
        slot: u64 = "Slot",
        node_id: String = "NodeID",
        status: TaskStatus = "Status",
        desired_state: String = "DesiredState",
        networks_attachments: Vec<Attachment> = "NetworksAttachments",
        job_iteration: Version = "JobIteration" omitempty,
        assigned_generic_resources: Vec<GenericResource> = "AssignedGenericResources" omitempty,
    }

    pub struct TaskStatus {
        timestamp: String = "Timestamp",
        state: String = "State",
        message: String = "Message",
        error: String = "Err" omitempty,
        container_status: Option<ContainerStatus> = "ContainerStatus" omitempty,
        port_status: PortStatus = "PortStatus" omitempty,
    }

    pub struct ContainerStatus {
        container_id: String = "ContainerID",
        pid: i32 = "PID",
        exit_code: i32 = "ExitCode",
        /// Docker has this field only for containers.
        health: Option<Health> = "Health" omitempty,
    }

    pub struct PortStatus {
        ports: Vec<Port> = "Ports",
    }

    pub struct Attachment {
        network: Network = "Network",
        addresses: Vec<String> = "Addresses",
    }

    /// Within a task, a network has other fields than elsewhere. `swarmctl` shows only the id.
    pub struct Network {
        ..details: Option<NetworkDetails>,
        id: String = "ID",
    }

    pub struct NetworkDetails {
        ..meta: Meta,
        spec: NetworkSpec = "Spec",
        driver_state: Driver = "DriverState",
        ipam_options: IpamOptions = "IPAMOptions",
    }

    pub struct NetworkSpec {
        ..annotations: Annotations,
        driver_configuration: Driver = "DriverConfiguration",
        ipv6_enabled: bool = "IPv6Enabled",
        internal: bool = "Internal",
        attachable: bool = "Attachable",
        ingress: bool = "Ingress",
        scope: String = "Scope",
    }

    pub struct IpamOptions {
        driver: Driver = "Driver",
        configs: Vec<IpamConfig> = "Configs",
    }
}
