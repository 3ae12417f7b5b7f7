//! Reads and writes a network of this machine in Docker's JSON.

use std::net::IpAddr;

use docker_json::read::{Error, Object};
use engine::network::local::{Attached, Network, NetworkSpec, Pool};
use ipnet::IpNet;
use serde_json::{Map, Value, json};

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
        ipam_options: ipam.get("Options")?,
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

pub fn to_json(Network { id, created, spec }: &Network, attached: &[Attached]) -> Value {
    let pools = Some(Vec::from_iter(spec.pools.iter().map(pool))).filter(|pools| !pools.is_empty());
    json!({
        "Name": spec.name,
        "Id": id,
        "Created": docker_json::timestamp(*created),
        "Scope": "local",
        "Driver": spec.driver,
        "EnableIPv4": !spec.without_ipv4,
        "EnableIPv6": spec.ipv6,
        "IPAM": { "Driver": spec.ipam_driver, "Options": spec.ipam_options, "Config": pools },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": false,
        "ConfigFrom": { "Network": spec.config_from },
        "ConfigOnly": spec.config_only,
        "Containers": Map::from_iter(attached.iter().map(container)),
        "Options": spec.options,
        "Labels": spec.labels,
    })
}

/// Newer clients refuse the whole list of networks if one field is empty or has another form.
fn pool(pool: &Pool) -> Value {
    let fields = [
        ("Subnet", Some(json!(pool.subnet))),
        ("IPRange", pool.range.map(|range| json!(range))),
        ("Gateway", pool.gateway.map(|gateway| json!(gateway))),
        ("AuxiliaryAddresses", (!pool.reserved.is_empty()).then(|| json!(pool.reserved))),
    ];
    Map::from_iter(fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)))).into()
}

fn container(Attached { id, name, lease }: &Attached) -> (String, Value) {
    let address = |is_ipv6| address_of(lease, is_ipv6).map(IpNet::to_string).unwrap_or_default();
    let members = json!({
        "Name": name,
        "EndpointID": lease.endpoint_id,
        "MacAddress": lease.mac.map(|mac| mac.to_string()).unwrap_or_default(),
        "IPv4Address": address(false),
        "IPv6Address": address(true),
    });
    (id.clone(), members)
}
