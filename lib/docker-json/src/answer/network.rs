//! Networks of both scopes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::Deserialize;

use super::common::Map;

answers! {
    #[derive(Deserialize)]
    pub struct Network {
        name: String = "Name",
        id: String = "Id",
        created: String = "Created",
        scope: String = "Scope",
        driver: String = "Driver",
        enable_ipv4: bool = "EnableIPv4",
        enable_ipv6: bool = "EnableIPv6",
        ipam: Ipam = "IPAM",
        internal: bool = "Internal",
        attachable: bool = "Attachable",
        ingress: bool = "Ingress",
        config_from: ConfigFrom = "ConfigFrom",
        config_only: bool = "ConfigOnly",
        /// By the id of the container.
        containers: BTreeMap<String, Endpoint> = "Containers",
        options: Map = "Options",
        labels: Map = "Labels",
        peers: Option<Vec<Peer>> = "Peers" omitempty,
        /// By name. Only on request.
        services: Option<BTreeMap<String, Service>> = "Services" omitempty,
        status: Option<Status> = "Status" omitempty,
    }

    #[derive(Deserialize)]
    pub struct Created {
        id: String = "Id",
        warning: String = "Warning",
    }

    #[derive(Deserialize)]
    pub struct Ipam {
        driver: String = "Driver",
        options: Option<Map> = "Options",
        config: Option<Vec<IpamConfig>> = "Config",
    }

    /// Newer clients refuse the whole list of networks if an address is empty.
    #[derive(Deserialize)]
    pub struct IpamConfig {
        subnet: IpNet = "Subnet",
        ip_range: Option<IpNet> = "IPRange" omitempty,
        gateway: Option<IpAddr> = "Gateway" omitempty,
        auxiliary_addresses: BTreeMap<String, IpAddr> = "AuxiliaryAddresses" omitempty,
    }

    #[derive(Deserialize)]
    pub struct ConfigFrom {
        network: String = "Network",
    }

    #[derive(Deserialize)]
    pub struct Endpoint {
        name: String = "Name",
        endpoint_id: String = "EndpointID",
        mac_address: String = "MacAddress",
        ipv4_address: String = "IPv4Address",
        ipv6_address: String = "IPv6Address",
    }

    #[derive(Deserialize)]
    pub struct Peer {
        name: String = "Name",
        ip: String = "IP",
        /// Docker has neither the host name nor the tasks. They are shown on request.
        hostname: Option<String> = "Hostname" omitempty,
        tasks: Option<Vec<String>> = "Tasks" omitempty,
    }

    #[derive(Deserialize)]
    pub struct Service {
        vip: String = "VIP",
        vips: Vec<String> = "VIPs",
        ports: Vec<String> = "Ports",
        tasks: Vec<Task> = "Tasks",
        /// Docker has no such field.
        endpoint_mode: String = "EndpointMode",
    }

    #[derive(Deserialize)]
    pub struct Task {
        name: String = "Name",
        id: String = "ID",
        endpoint_id: String = "EndpointID",
        endpoint_ip: String = "EndpointIP",
        endpoint_ips: Vec<String> = "EndpointIPs",
        info: TaskInfo = "Info",
        node: String = "Node",
        /// Docker has neither the state nor the message.
        state: String = "State",
        message: String = "Message",
    }

    #[derive(Deserialize)]
    pub struct TaskInfo {
        host_ip: String = "Host IP",
    }

    #[derive(Deserialize)]
    pub struct Status {
        ipam: IpamStatus = "IPAM",
    }

    #[derive(Deserialize)]
    pub struct IpamStatus {
        subnets: BTreeMap<String, SubnetUsage> = "Subnets",
    }

    #[derive(Deserialize)]
    pub struct SubnetUsage {
        ips_in_use: u64 = "IPsInUse",
        dynamic_ips_available: u64 = "DynamicIPsAvailable",
    }
}
