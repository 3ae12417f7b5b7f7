//! Reads the published ports of a service.
//!
//! Docker's clients drop `HostIP` and `Allow`, so a port without them inherits them from the port that it replaces.

use std::collections::BTreeMap;

use proto::wire::PortConfig;
use proto::wire::port_config::{Protocol, PublishMode};

use crate::read::{Error, Object};

const PROTOCOLS: [(&str, Protocol); 3] =
    [("tcp", Protocol::Tcp), ("udp", Protocol::Udp), ("sctp", Protocol::Sctp)];
const PUBLISH_MODES: [(&str, PublishMode); 2] =
    [("ingress", PublishMode::Ingress), ("host", PublishMode::Host)];

/// Protocol and published port, or the target if the managers choose the published port.
fn identity(config: &PortConfig) -> (i32, u32, Option<u32>) {
    (config.protocol, config.published_port, (config.published_port == 0).then_some(config.target_port))
}

pub(super) fn ports(endpoint: &Object<'_>, current: &[PortConfig]) -> Result<Vec<PortConfig>, Error> {
    let mut unclaimed = BTreeMap::<_, Vec<_>>::new();
    for config in current {
        unclaimed.entry(identity(config)).or_default().push(config);
    }
    endpoint.each("Ports", |json| {
        let config = PortConfig {
            name: json.get("Name")?,
            protocol: json.choice("Protocol", &PROTOCOLS)?.unwrap_or_default(),
            target_port: json.get("TargetPort")?,
            published_port: json.get("PublishedPort")?,
            publish_mode: json.choice("PublishMode", &PUBLISH_MODES)?.unwrap_or_default(),
            ..PortConfig::default()
        };
        let candidates = unclaimed.entry(identity(&config)).or_default();
        inherit(json, config, candidates)
    })
}

/// Adds `HostIP` and `Allow`. `candidates` are the current ports with the same identity, one for each address.
fn inherit(
    json: &Object<'_>,
    config: PortConfig,
    candidates: &mut Vec<&PortConfig>,
) -> Result<PortConfig, Error> {
    let (host_ip, allow): (Option<String>, _) = (json.optional("HostIP")?, json.optional("Allow")?);
    let is_same = |earlier: &&PortConfig| match &host_ip {
        Some(host_ip) => earlier.host_ip == *host_ip,
        None => (earlier.target_port, earlier.publish_mode) == (config.target_port, config.publish_mode),
    };
    let is_clear =
        host_ip.is_some() && (allow.is_some() || candidates.iter().all(|earlier| earlier.allow.is_empty()));
    let earlier = match (candidates.iter().position(is_same), &candidates[..]) {
        (Some(index), _) => candidates.remove(index).clone(),
        (None, [only]) => PortConfig::clone(only),
        (None, [_, ..]) if !is_clear => {
            return Err(json.invalid("the service has this port on several addresses: send HostIP and Allow, or change it with swarmctl"));
        }
        (None, _) => PortConfig::default(),
    };
    Ok(PortConfig {
        host_ip: host_ip.unwrap_or(earlier.host_ip),
        allow: allow.unwrap_or(earlier.allow),
        ..config
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_port_on_several_addresses_keeps_each_of_them() {
        let current = [("::1", 80), ("::2", 81), ("::3", 80)].map(|(host_ip, target_port)| PortConfig {
            host_ip: host_ip.into(),
            target_port,
            published_port: 8080,
            ..PortConfig::default()
        });
        let addresses = |targets: &[u16]| {
            let list = targets.iter().map(|target| json!({ "PublishedPort": 8080, "TargetPort": target }));
            let read = ports(&Object::new(&json!({ "Ports": Vec::from_iter(list) })).unwrap(), &current);
            read.map(|ports| Vec::from_iter(ports.into_iter().map(|config| config.host_ip)))
        };
        assert_eq!(addresses(&[81, 80, 80]).unwrap(), ["::2", "::1", "::3"]);
        assert!(addresses(&[82]).unwrap_err().to_string().contains("on several addresses"));
    }
}
