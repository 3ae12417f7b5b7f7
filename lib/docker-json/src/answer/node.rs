//! The nodes of a swarm.

use super::cluster::TlsInfo;
use super::common::{Annotations, GenericResource, Map, Meta, Platform};

answers! {
    pub struct Node {
        ..meta: Meta,
        id: String = "ID",
        spec: NodeSpec = "Spec",
        description: Description = "Description",
        status: NodeStatus = "Status",
        manager_status: Option<ManagerStatus> = "ManagerStatus" omitempty,
    }

    pub struct NodeSpec {
        ..annotations: Annotations,
        role: String = "Role",
        availability: String = "Availability",
    }

    /// Empty until the node has reported.
    pub struct Description {
        ..machine: Option<Machine>,
        tls_info: Option<TlsInfo> = "TLSInfo" omitempty,
    }

    pub struct Machine {
        hostname: String = "Hostname",
        platform: Platform = "Platform",
        resources: Resources = "Resources",
        engine: Engine = "Engine",
    }

    pub struct Resources {
        nano_cpus: u64 = "NanoCPUs",
        memory_bytes: u64 = "MemoryBytes",
        generic_resources: Vec<GenericResource> = "GenericResources" omitempty,
    }

    pub struct Engine {
        engine_version: String = "EngineVersion",
        labels: Map = "Labels",
        plugins: Vec<Plugin> = "Plugins",
    }

    pub struct Plugin {
        kind: String = "Type",
        name: String = "Name",
    }

    pub struct NodeStatus {
        state: String = "State",
        message: String = "Message",
        addr: String = "Addr",
    }

    pub struct ManagerStatus {
        leader: bool = "Leader",
        reachability: String = "Reachability",
        addr: String = "Addr",
        /// Docker has no such field.
        lag: Option<u64> = "Lag",
    }
}
