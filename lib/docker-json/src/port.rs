//! Published ports, as Docker shows them in JSON and in tables.

use proto::model::{PortConfig, address_or_subnet};

use crate::answer::service::Port;

pub fn inspect<'a>(ports: impl IntoIterator<Item = &'a PortConfig>) -> Vec<Port> {
    let port = |config: &PortConfig| Port {
        name: config.name.clone(),
        protocol: config.protocol.name().into(),
        target_port: config.target,
        published_port: config.published.unwrap_or_default(),
        publish_mode: config.mode.name().into(),
        host_ip: config.host_ip.as_ref().map(address_or_subnet),
        allow: config.allow.iter().map(address_or_subnet).collect(),
    };
    ports.into_iter().map(port).collect()
}

/// Writes each port as `*:8080->80/tcp`, and neighbours as one range.
pub fn list<'a>(ports: impl Iterator<Item = &'a PortConfig>) -> Vec<String> {
    let mut ports: Vec<(u16, &PortConfig)> =
        ports.filter_map(|config| Some((config.published?, config))).collect();
    ports.sort_by_key(|(published, config)| (config.protocol, config.host_ip, *published));
    let follows = |(a, one): &(u16, &PortConfig), (b, other): &(u16, &PortConfig)| {
        let is_next = |a: u16, b| a.checked_add(1) == Some(b);
        is_next(*a, *b)
            && is_next(one.target, other.target)
            && (one.protocol, one.host_ip) == (other.protocol, other.host_ip)
    };
    let range = |ports: &[(u16, &PortConfig)]| {
        let ((first, config), (last, end)) = (ports[0], ports[ports.len() - 1]);
        let numbers =
            |first, last| if first == last { format!("{first}") } else { format!("{first}-{last}") };
        let address =
            match config.host_ip.map(|net| if net.prefix_len() == 0 { net.addr().into() } else { net }) {
                None => "*".to_owned(),
                Some(net) if net.addr().is_ipv6() => format!("[{}]", address_or_subnet(&net)),
                Some(net) => address_or_subnet(&net),
            };
        format!(
            "{address}:{}->{}/{}",
            numbers(first, last),
            numbers(config.target, end.target),
            config.protocol.name()
        )
    };
    let mut ranges = Vec::from_iter(ports.chunk_by(follows));
    ranges.sort_by_key(|ports| ports.first().map(|(published, config)| (config.protocol.name(), *published)));
    ranges.into_iter().map(range).collect()
}
