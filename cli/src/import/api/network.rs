//! Networks.

use docker_json::answer::common::Map;
use proto::model::VXLAN_ID_LIST;

use super::Fields;

objects! {
    pub struct Network {
        id: String = "Id",
        name: String = "Name",
        scope: String = "Scope",
        driver: String = "Driver",
        options: Map = "Options",
        labels: Map = "Labels",
        enable_ipv6: bool = "EnableIPv6",
        ipam: Ipam = "IPAM",
        internal: bool = "Internal",
        attachable: bool = "Attachable",
        ingress: bool = "Ingress",
        config_from: Fields = "ConfigFrom",
    }

    pub struct Ipam {
        pools: Vec<Pool> = "Config",
    }

    pub struct Pool {
        subnet: Option<String> = "Subnet",
        ip_range: Option<String> = "IPRange",
        gateway: Option<String> = "Gateway",
        auxiliary_addresses: Map = "AuxiliaryAddresses",
    }
}

impl Network {
    /// The request that creates the same network in another swarm, which chooses its own VXLAN identifier.
    pub fn to_request(&self) -> Self {
        let mut request =
            Self { id: String::new(), scope: String::new(), other: Fields::new(), ..self.clone() };
        request.options.remove(VXLAN_ID_LIST);
        request
    }
}

/// Returns whether every node has a network of this name.
pub fn is_predefined(name: &str) -> bool {
    matches!(name, "host" | "bridge")
}
