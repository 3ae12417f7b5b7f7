//! Reads and writes the networks and ports of a container in Docker's JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::str::FromStr;

use docker_json::answer::container as json;
use docker_json::non_empty;
use docker_json::read::{self, Object};
use engine::network::attachable;
use engine::network::local::{
    self, BRIDGE, ContainerState, EndpointConfig, EndpointState, Lease, PortBinding, Transport, parse_mac,
};
use engine::network_config::PortForward;
use http::StatusCode;
use ipnet::IpNet;
use serde_json::{Map, Value, json};

use crate::error::Error;

const PORT_SYNTAX: &str = "a port from 1 to 65535, alone or with /tcp, /udp or /sctp";

impl From<local::Error> for Error {
    fn from(error: local::Error) -> Self {
        use local::Error::*;
        let status = match error {
            Invalid(_) | NoSubnetLeft | NoAddressLeft { .. } => StatusCode::BAD_REQUEST,
            Forbidden(_) | ActiveEndpoints { .. } | Overlap { .. } | AddressInUse { .. } => {
                StatusCode::FORBIDDEN
            }
            NoSuchNetwork(_) | NoSuchContainer(_) | NoSuchPlugin { .. } => StatusCode::NOT_FOUND,
            Exists(_) => StatusCode::CONFLICT,
            Overlay { reason: attachable::Error::Unavailable(_), .. } => StatusCode::SERVICE_UNAVAILABLE,
            Overlay { .. } => StatusCode::FORBIDDEN,
            Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
            PortAllocated { .. } | PortInUse { .. } | Plugin { .. } | Record(_) | Kernel(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        Self::new(status, proto::with_causes(&error))
    }
}

/// Reads `EndpointSettings`, but for its `Links`.
pub fn read_endpoint(network: &str, json: &Object<'_>) -> Result<EndpointConfig, Error> {
    let ipam = json.object("IPAMConfig")?;
    Ok(EndpointConfig {
        network: network.to_owned(),
        ipv4: parsed(&ipam, "IPv4Address", "an IPv4 address")?,
        ipv6: parsed(&ipam, "IPv6Address", "an IPv6 address")?,
        link_local: link_local(&ipam)?,
        mac: read_mac(json)?,
        aliases: json.get("Aliases")?,
        links: Vec::new(),
        gw_priority: json.get("GwPriority")?,
        driver_options: json.get("DriverOpts")?,
    })
}

fn link_local(ipam: &Object<'_>) -> Result<Vec<IpAddr>, read::Error> {
    let addresses: Vec<IpAddr> = ipam.get("LinkLocalIPs")?;
    let is_link_local = |address: &IpAddr| match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    match addresses.iter().find(|address| !is_link_local(address)) {
        Some(other) => {
            Err(ipam.error("LinkLocalIPs", format!("{other} is not in 169.254.0.0/16 or fe80::/10")))
        }
        None => Ok(addresses),
    }
}

/// Reads the field `MacAddress`, which older clients have in the container's config.
pub fn read_mac(json: &Object<'_>) -> Result<Option<ethernet::Mac>, read::Error> {
    parsed_with(json, "MacAddress", "a unicast address such as 02:42:ac:11:00:02", parse_mac)
}

pub fn read_port_bindings(host_config: &Object<'_>) -> Result<Vec<PortBinding>, Error> {
    let ports: Map<String, Value> = host_config.get("PortBindings")?;
    let mut all = Vec::new();
    for (port, bindings) in ports {
        let any = parse_port(&port)?;
        // `Object` searches its members one by one, so each port gets one of its own.
        let only = json!({ "PortBindings": { &port: bindings } });
        let bindings = Object::new(&only)?.object("PortBindings")?.each(&port, |json| {
            let address = |text: &str| text.trim_start_matches('[').trim_end_matches(']').parse().ok();
            let host_address = parsed_with(json, "HostIp", "an address", address)?;
            let host_ports =
                parsed_with(json, "HostPort", "a port or a range such as 8000-8010", parse_range)?;
            Ok(PortBinding {
                host_address,
                host_ports: host_ports.filter(|ports| *ports != (0..=0)),
                ..any.clone()
            })
        })?;
        // As in Docker 28, a port without bindings gets any free port of the host.
        if bindings.is_empty() {
            all.push(any);
        }
        all.extend(bindings);
    }
    all.dedup_by(|one, other| one == other && one.host_ports.as_ref().is_some_and(|ports| ports.len() == 1));
    Ok(all)
}

/// Reads a port of a container such as `80/tcp`, which gets any free port of the host.
pub fn parse_port(text: &str) -> Result<PortBinding, Error> {
    let (number, protocol) = text.trim().split_once('/').unwrap_or((text.trim(), "tcp"));
    let protocol = [Transport::Tcp, Transport::Udp, Transport::Sctp]
        .into_iter()
        .find(|it| it.name().eq_ignore_ascii_case(protocol));
    let (container_port, protocol) = (number.parse().ok().filter(|number| *number != 0).zip(protocol))
        .ok_or_else(|| Error::invalid(format!("invalid port {text:?}: expected {PORT_SYNTAX}")))?;
    Ok(PortBinding { container_port, protocol, host_address: None, host_ports: None })
}

fn parse_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (first == last || 0 < first && first < last).then_some(first..=last)
}

/// None if the field is empty.
pub(super) fn parsed<T: FromStr>(
    json: &Object<'_>,
    name: &str,
    expected: &str,
) -> Result<Option<T>, read::Error> {
    parsed_with(json, name, expected, |text| text.parse().ok())
}

pub(super) fn parsed_with<T>(
    json: &Object<'_>,
    name: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, read::Error> {
    let text: String = json.get(name)?;
    if text.trim().is_empty() {
        return Ok(None);
    }
    parse(text.trim()).map(Some).ok_or_else(|| json.error(name, format!("{text:?}: expected {expected}")))
}

/// `NetworkSettings` of `inspect`. `exposed` are ports such as `80/tcp`.
pub fn network_settings(state: &ContainerState, exposed: &[String]) -> json::NetworkSettings {
    let on_bridge = state.endpoints.iter().find(|endpoint| endpoint.config.network == BRIDGE);
    let sandbox = state.sandbox.as_deref();
    let sandbox_id = sandbox.and_then(|path| path.to_str()?.rsplit('-').next());
    let binding = |forward: &PortForward| json::PortBinding {
        host_ip: forward.host_address.to_string(),
        host_port: non_empty(forward.host_port).map(|port| port.to_string()).unwrap_or_default(),
    };
    let exposed = if has_address(state) { exposed } else { &[] };
    let ports = ports(state, exposed).into_iter().map(|((number, protocol), forwards)| {
        (format!("{number}/{}", protocol.name()), non_empty(forwards.into_iter().map(binding).collect()))
    });
    json::NetworkSettings {
        bridge_addresses: on_bridge
            .and_then(|endpoint| endpoint.lease.as_ref())
            .map(addresses)
            .unwrap_or_default(),
        sandbox_id: sandbox_id.unwrap_or_default().into(),
        sandbox_key: sandbox.map(|path| path.to_string_lossy().into()).unwrap_or_default(),
        ports: ports.collect(),
        networks: endpoints(state),
        ..json::NetworkSettings::default()
    }
}

/// `Ports` in a list of containers.
pub fn listed_ports(state: &ContainerState, exposed: &[String]) -> Vec<json::Port> {
    let mut listed = Vec::new();
    for ((private_port, protocol), forwards) in ports(state, exposed) {
        let port = json::Port { private_port, protocol: protocol.name().into(), ..json::Port::default() };
        listed.extend(forwards.iter().map(|forward| json::Port {
            ip: forward.host_address.to_string(),
            public_port: forward.host_port,
            ..port.clone()
        }));
        listed.extend(forwards.is_empty().then_some(port));
    }
    listed
}

/// Docker shows the exposed ports of a container only while it has an address.
pub fn has_address(state: &ContainerState) -> bool {
    state.endpoints.iter().flat_map(|endpoint| &endpoint.lease).any(|lease| !lease.addresses.is_empty())
}

/// The ports of a container, each with the ports of the host that lead to it.
fn ports<'a>(
    state: &'a ContainerState,
    exposed: &[String],
) -> BTreeMap<(u16, Transport), Vec<&'a PortForward>> {
    let exposed = exposed.iter().filter_map(|port| parse_port(port).ok());
    let mut ports =
        BTreeMap::from_iter(exposed.map(|port| ((port.container_port, port.protocol), Vec::new())));
    for forward in &state.ports {
        ports.entry((forward.container_port, forward.protocol)).or_default().push(forward);
    }
    ports
}

pub fn endpoints(state: &ContainerState) -> BTreeMap<String, json::Endpoint> {
    state.endpoints.iter().map(|state| (state.config.network.clone(), endpoint(state))).collect()
}

fn endpoint(EndpointState { config, network_id, lease, dns_names }: &EndpointState) -> json::Endpoint {
    let mut addresses = lease.as_ref().map(addresses).unwrap_or_default();
    if let Some(mac) = config.mac {
        addresses.mac_address = mac.to_string();
    }
    let fixed = json::FixedAddresses {
        ipv4_address: config.fixed_addresses().find(IpAddr::is_ipv4),
        ipv6_address: config.fixed_addresses().find(IpAddr::is_ipv6),
        link_local_ips: config.link_local.clone(),
    };
    json::Endpoint {
        addresses,
        ipam_config: non_empty(fixed),
        links: non_empty(
            config.links.iter().map(|link| format!("{}:{}", link.container, link.alias)).collect(),
        ),
        aliases: non_empty(config.aliases.clone()),
        driver_opts: non_empty(config.driver_options.clone()),
        dns_names: non_empty(dns_names.clone()),
        gw_priority: config.gw_priority,
        network_id: network_id.clone(),
    }
}

fn addresses(lease: &Lease) -> json::Addresses {
    let [v4, v6] = [false, true].map(|is_ipv6| address_of(lease, is_ipv6));
    let gateway = |is_ipv6| lease.gateways.iter().copied().find(|gateway| gateway.is_ipv6() == is_ipv6);
    let text = |address: Option<IpAddr>| address.map(|address| address.to_string()).unwrap_or_default();
    json::Addresses {
        endpoint_id: lease.endpoint_id.clone(),
        mac_address: lease.mac.map(|mac| mac.to_string()).unwrap_or_default(),
        ip_address: text(v4.map(IpNet::addr)),
        ip_prefix_len: v4.map_or(0, IpNet::prefix_len),
        gateway: text(gateway(false)),
        global_ipv6_address: text(v6.map(IpNet::addr)),
        global_ipv6_prefix_len: v6.map_or(0, IpNet::prefix_len),
        ipv6_gateway: text(gateway(true)),
    }
}

pub(super) fn address_of(lease: &Lease, is_ipv6: bool) -> Option<&IpNet> {
    lease.addresses.iter().find(|address| address.addr().is_ipv6() == is_ipv6)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bindings: &Value) -> Result<Vec<PortBinding>, String> {
        let json = json!({ "portbindings": bindings });
        read_port_bindings(&Object::new(&json).unwrap()).map_err(|error| error.message)
    }

    #[test]
    fn bindings_are_read_as_clients_write_them() {
        let bindings = json!({ "53/UDP": [{ "HostIp": "[::1]", "HostPort": "5353-5355" }], "80": [{ "HostPort": "0" }], "81/tcp": null, "82/tcp": [] });
        let udp = PortBinding {
            host_address: "::1".parse().ok(),
            host_ports: Some(5353..=5355),
            ..parse_port("53/udp").unwrap()
        };
        let any = |port| parse_port(port).unwrap();
        assert_eq!(read(&bindings).unwrap(), [udp, any("80"), any("81"), any("82")]);
    }

    #[test]
    fn wrong_bindings_are_named() {
        for port in ["0", "65536", "80/icmp", "", "80/"] {
            assert!(read(&json!({ port: [] })).unwrap_err().starts_with("invalid port"), "{port}");
        }
        for ports in ["9-8", "0-5", "x", "70000", "1-2-3"] {
            let error = read(&json!({ "80/tcp": [{ "HostPort": ports }] })).unwrap_err();
            assert!(error.starts_with("invalid PortBindings.80/tcp[0].HostPort"), "{error}");
        }
    }
}
