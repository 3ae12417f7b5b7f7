//! The nodes of a swarm, and what a daemon says about itself.

use docker_json::answer::common::Map;

use super::common::Version;

objects! {
    pub struct Info {
        root_dir: String = "DockerRootDir",
        swarm: SwarmInfo = "Swarm",
    }

    pub struct SwarmInfo {
        /// Empty outside a swarm.
        node_id: String = "NodeID",
        is_manager: bool = "ControlAvailable",
        cluster: Cluster = "Cluster",
    }

    pub struct Cluster {
        /// 0 means the default port.
        data_path_port: u32 = "DataPathPort",
    }

    pub struct Node {
        id: String = "ID",
        version: Version = "Version",
        spec: NodeSpec = "Spec",
        description: Description = "Description",
        status: NodeStatus = "Status",
        manager_status: ManagerStatus = "ManagerStatus",
    }

    pub struct NodeSpec {
        labels: Map = "Labels",
        availability: String = "Availability",
    }

    pub struct Description {
        hostname: String = "Hostname",
    }

    pub struct NodeStatus {
        state: String = "State",
        addr: String = "Addr",
    }

    pub struct ManagerStatus {
        /// With the port. Empty for a worker.
        addr: String = "Addr",
    }
}

impl Node {
    pub fn hostname(&self) -> &str {
        &self.description.hostname
    }

    /// Prefers a manager's own address, since Docker may show `0.0.0.0` in the status of its leader.
    pub fn address(&self) -> &str {
        match self.manager_status.addr.rsplit_once(':') {
            Some((host, _)) => host.trim_matches(['[', ']']),
            None => &self.status.addr,
        }
    }

    pub fn is_ready(&self) -> bool {
        self.status.state == "ready"
    }

    pub fn is_active(&self) -> bool {
        self.spec.availability == "active"
    }
}
