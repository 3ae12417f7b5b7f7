//! Reads and writes a network of this machine in Docker's JSON.

use std::net::IpAddr;

use docker_json::answer::network as json;
use docker_json::read::{Error, Object};
use engine::network::local::{Attached, Network, NetworkSpec, Pool};
use ipnet::IpNet;

use super::endpoints::{address_of, parsed, parsed_with};

pub fn read_spec(json: &Object<'_>) -> Result<NetworkSpec, Error> {
    if json.get("Ingress")? {
        return Err(json.error("Ingress", "only an overlay network of the swarm can be the ingress network"));
    }
    let ipam = json.object("IPAM")?;
    Ok(NetworkSpec {
        name: json.get("Name")?,
        driver: json.get("Driver")?,
        options: json.get("Options")?,
        labels: json.get("Labels")?,
        without_ipv4: json.optional("EnableIPv4")? == Some(false),
        ipv6: json.get("EnableIPv6")?,
        internal: json.get("Internal")?,
        attachable: json.get("Attachable")?,
        config_only: json.get("ConfigOnly")?,
        config_from: json.object("ConfigFrom")?.get("Network")?,
        ipam_driver: ipam.get("Driver")?,
        ipam_options: ipam.optional("Options")?,
        pools: ipam.each("Config", read_pool)?.into_iter().flatten().collect(),
    })
}

/// None if all fields are empty, as some SDKs send them.
fn read_pool(json: &Object<'_>) -> Result<Option<Pool>, Error> {
    const SUBNET: &str = "a subnet such as 10.1.0.0/24";
    let bare = |text: &str| text.parse::<IpAddr>().ok().or_else(|| Some(text.parse::<IpNet>().ok()?.addr()));
    let pool = Pool {
        range: parsed::<IpNet>(json, "IPRange", SUBNET)?.map(|range| range.trunc()),
        gateway: parsed_with(json, "Gateway", "an address", bare)?,
        reserved: json.get("AuxiliaryAddresses")?,
        ..Pool::default()
    };
    match parsed(json, "Subnet", SUBNET)? {
        Some(subnet) => Ok(Some(Pool { subnet, ..pool })),
        None if pool == Pool::default() => Ok(None),
        None => Err(json.error("Subnet", "it is missing: every ip-range or gateway needs one")),
    }
}

pub fn to_json(Network { id, created, spec }: &Network, attached: &[Attached]) -> json::Network {
    json::Network {
        name: spec.name.clone(),
        id: id.clone(),
        created: docker_json::timestamp(*created),
        scope: "local".into(),
        driver: spec.driver.clone(),
        enable_ipv4: !spec.without_ipv4,
        enable_ipv6: spec.ipv6,
        ipam: json::Ipam {
            driver: spec.ipam_driver.clone(),
            options: spec.ipam_options.clone(),
            config: docker_json::non_empty(spec.pools.iter().map(pool).collect()),
        },
        internal: spec.internal,
        attachable: spec.attachable,
        config_from: json::ConfigFrom { network: spec.config_from.clone() },
        config_only: spec.config_only,
        containers: attached.iter().map(container).collect(),
        options: spec.options.clone(),
        labels: spec.labels.clone(),
        ..json::Network::default()
    }
}

fn pool(pool: &Pool) -> json::IpamConfig {
    json::IpamConfig {
        subnet: pool.subnet,
        ip_range: pool.range,
        gateway: pool.gateway,
        auxiliary_addresses: pool.reserved.clone(),
    }
}

fn container(Attached { id, name, lease }: &Attached) -> (String, json::Endpoint) {
    let address = |is_ipv6| address_of(lease, is_ipv6).map(IpNet::to_string).unwrap_or_default();
    let endpoint = json::Endpoint {
        name: name.clone(),
        endpoint_id: lease.endpoint_id.clone(),
        mac_address: lease.mac.map(|mac| mac.to_string()).unwrap_or_default(),
        ipv4_address: address(false),
        ipv6_address: address(true),
    };
    (id.clone(), endpoint)
}
