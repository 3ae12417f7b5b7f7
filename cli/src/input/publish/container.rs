//! Reads `--publish` and `--expose` of a container, whose ports are those of this machine.

use std::net::IpAddr;

use super::{Publish, long_form, short_form};

/// A port of a container, such as `80/tcp`, and its place on the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    pub port: String,
    pub host_address: Option<IpAddr>,
    /// A port, a range of which the daemon takes a free one, or empty for any free port.
    pub host_port: String,
}

pub fn bindings(text: &str) -> Result<Vec<Binding>, String> {
    let text = text.trim();
    let publish = if text.contains('=') { long_form(text) } else { short_form(&without_port_zero(text)) }?;
    if publish.mode.is_some() || publish.name.is_some() || !publish.allow.is_empty() {
        return Err("only the ports of services have mode=, name= and allow=".into());
    }
    if publish.host_ip.is_some_and(|net| net.prefix_len() != net.max_prefix_len() && net.prefix_len() != 0) {
        return Err("a container is published at one address, not at a subnet".into());
    }
    let ports = ports(&publish);
    let host_ports = match (publish.published, ports.len()) {
        (_, 0) => return Err("target= is missing: it is the port on which the program listens".into()),
        (None, count) => vec![String::new(); count],
        (Some(range), count) if range.len() == count => range.map(|port| port.to_string()).collect(),
        (Some(range), 1) => vec![format!("{}-{}", range.start(), range.end())],
        (Some(_), _) => return Err("the ranges must have the same length".into()),
    };
    let host_address = publish.host_ip.map(|net| net.addr());
    Ok(ports
        .into_iter()
        .zip(host_ports)
        .map(|(port, host_port)| Binding { port, host_address, host_port })
        .collect())
}

/// Reads a port or a range, such as `80` or `5000-5009/udp`.
pub fn exposed(text: &str) -> Result<Vec<String>, String> {
    if text.contains(':') {
        return Err(format!("{text:?}: expected <port>[/<protocol>]; for a port of the host, use --publish"));
    }
    Ok(ports(&short_form(text)?))
}

/// The published port 0 means any, as an empty one does.
fn without_port_zero(text: &str) -> String {
    match text.rsplit_once(':') {
        Some((before, target)) if before == "0" || before.ends_with(":0") => {
            format!("{}:{target}", &before[..before.len() - 1])
        }
        _ => text.to_owned(),
    }
}

fn ports(publish: &Publish) -> Vec<String> {
    publish.ports().map(|config| format!("{}/{}", config.target, config.protocol.name())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_have_all_spellings_of_docker() {
        for (text, expected) in [
            ("80", "||80/tcp"),
            ("0:80", "||80/tcp"),
            ("127.0.0.1:0:53/udp", "127.0.0.1||53/udp"),
            ("0.0.0.0::80", "0.0.0.0||80/tcp"),
            ("[::1]:8080:80", "::1|8080|80/tcp"),
            ("8000-8009:80", "|8000-8009|80/tcp"),
            ("8000-8001:80-81", "|8000|80/tcp |8001|81/tcp"),
            ("published=8080,target=80", "|8080|80/tcp"),
        ] {
            let show = |binding: Binding| {
                let address = binding.host_address.map(|address| address.to_string()).unwrap_or_default();
                format!("{address}|{}|{}", binding.host_port, binding.port)
            };
            assert_eq!(Vec::from_iter(bindings(text).unwrap().into_iter().map(show)).join(" "), expected);
        }
        for wrong in ["", "0", "8000-8002:80-81", "10.0.0.0/8:80:80", "published=80", "target=80,mode=host"] {
            assert!(bindings(wrong).is_err(), "{wrong}");
        }
    }
}
