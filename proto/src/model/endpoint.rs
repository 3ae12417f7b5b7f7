//! The addresses and ports at which clients reach a service.

use ipnet::IpNet;

use super::{NetworkId, PortConfig, PortIndex};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointMode {
    /// A virtual address per network.
    #[default]
    Vip,
    /// Names resolve to the tasks' addresses.
    DnsRoundRobin,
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
