//! Parses options that have a syntax of their own, such as `--mount`.

mod data;
mod device;
mod mount;

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use proto::model::{GenericResource, HOST_GATEWAY};
use proto::wire;

use super::csv;
use super::text_file::is_blank;
pub use data::{DataFlag, data};
pub use device::{device, is_cdi_name, path_in_container};
pub use mount::{mount, mount_with, volume_option};
pub use proto::model::{GPU_PREFIX, gpus};

pub fn boolean(key: &str, value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "" | "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(format!("{key}={value}: expected true or false")),
    }
}

/// Parses the value of `--network`: a name, or `name=…,alias=…,ip=…,ip6=…,driver-opt=<key>=<value>`.
pub fn network(text: &str) -> Result<wire::NetworkAttachmentConfig, String> {
    network_with(text, |_, _| Ok(false))
}

/// Like `network`. `other` gets each further key with its value, and returns whether it knows the key.
pub fn network_with(
    text: &str,
    mut other: impl FnMut(&str, &str) -> Result<bool, String>,
) -> Result<wire::NetworkAttachmentConfig, String> {
    if !text.contains('=') {
        return Ok(wire::NetworkAttachmentConfig { target: text.into(), ..Default::default() });
    }
    let mut attachment = wire::NetworkAttachmentConfig::default();
    for field in csv::fields(text)? {
        match field.split_once('=') {
            Some(("name", value)) => attachment.target = value.into(),
            Some(("alias", value)) => attachment.aliases.push(value.into()),
            Some(("ip", value)) => attachment.addresses.push(address::<Ipv4Addr>("ip", value, "IPv4")?),
            Some(("ip6", value)) => attachment.addresses.push(address::<Ipv6Addr>("ip6", value, "IPv6")?),
            Some(("driver-opt", value)) => {
                let (key, value) =
                    crate::units::pair(value).map_err(|error| format!("driver-opt={error}"))?;
                attachment.driver_attachment_opts.insert(key, value);
            }
            Some((key, value)) if other(key, value)? => {}
            _ => {
                return Err(format!(
                    "{field:?}: expected name=<network>, alias=<name>, ip=<address>, ip6=<address> or \
                     driver-opt=<key>=<value>"
                ));
            }
        }
    }
    if attachment.target.is_empty() {
        return Err(format!("{text:?} does not name a network: expected name=<network>,…"));
    }
    Ok(attachment)
}

fn address<A: FromStr + Display>(key: &str, value: &str, family: &str) -> Result<String, String> {
    let address: A = value.parse().map_err(|_| format!("{key}={value}: expected an {family} address"))?;
    Ok(address.to_string())
}

/// Parses a placement preference such as `spread=node.labels.zone`.
pub fn preference(text: &str) -> Result<wire::PlacementPreference, String> {
    match text.split_once('=') {
        Some(("spread", descriptor)) if !descriptor.is_empty() => {
            let spread = wire::SpreadOver { spread_descriptor: descriptor.into() };
            Ok(wire::PlacementPreference {
                preference: Some(wire::placement_preference::Preference::Spread(spread)),
            })
        }
        _ => Err(format!("{text:?}: expected spread=<label>, such as spread=node.labels.zone")),
    }
}

/// Parses the reservation of a generic resource: `<kind>=<number>`.
pub fn generic_resource(text: &str) -> Result<wire::GenericResource, String> {
    match GenericResource::parse(text) {
        Some(resource @ GenericResource::Discrete { count: 1.., .. }) => Ok((&resource).into()),
        _ => Err(format!(
            "{text:?}: expected <kind>=<number>, such as gpu=1; the scheduler chooses which ones"
        )),
    }
}

/// Parses a resource limit: `name=soft[:hard]`.
pub fn ulimit(text: &str) -> Result<wire::container_spec::Ulimit, String> {
    let invalid = || format!("{text:?}: expected <name>=<soft>[:<hard>], such as nofile=1024:2048");
    let (name, limits) = text.split_once('=').ok_or_else(invalid)?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let soft = soft.parse().map_err(|_| invalid())?;
    let hard = hard.parse().map_err(|_| invalid())?;
    Ok(wire::container_spec::Ulimit { name: name.into(), soft, hard })
}

/// A host of `/etc/hosts`, and one of its addresses; `None` stands for all.
pub type HostMapping = (String, Option<String>);

/// Parses a host with its address in Docker's syntax into a line for `/etc/hosts`, where the address comes first.
pub fn extra_host(text: &str) -> Result<String, String> {
    match host_mapping(text)? {
        (host, Some(address)) => Ok(format!("{address} {host}")),
        (_, None) => Err(invalid_host(text)),
    }
}

/// Parses a host, `host:address` or `host=address`. The address may be in brackets.
pub fn host_mapping(text: &str) -> Result<HostMapping, String> {
    // An address in IPv6 has colons, but no equals sign.
    let Some((host, address)) = text.split_once('=').or_else(|| text.split_once(':')) else {
        return Ok((text.into(), None));
    };
    match host_address(address) {
        Some(address) if !host.is_empty() && !host.contains(':') => Ok((host.into(), Some(address))),
        _ => Err(invalid_host(text)),
    }
}

/// The usual form of an address in an entry for `/etc/hosts`, so that the same addresses are the same text.
pub fn host_address(text: &str) -> Option<String> {
    if text.eq_ignore_ascii_case(HOST_GATEWAY) {
        return Some(HOST_GATEWAY.into());
    }
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    bare.parse::<IpAddr>().ok().map(|address| address.to_string())
}

fn invalid_host(text: &str) -> String {
    format!("{text:?}: expected <host>:<IP address>, <host>=<IP address> or <host>:{HOST_GATEWAY}")
}

/// Parses `KEY=value`. `KEY` alone takes its value from the environment of this command, if it is set there.
pub fn environment(text: &str) -> Result<String, String> {
    let (key, _) = text.split_once('=').unwrap_or((text, ""));
    if key.is_empty() {
        return Err(format!("{text:?}: expected KEY=value"));
    }
    if text.contains('=') {
        return Ok(text.into());
    }
    Ok(std::env::var(key).map_or_else(|_| text.into(), |value| format!("{key}={value}")))
}

/// Splits a command line into words as a shell does. Quotes and backslashes work, variables and patterns do
/// not.
pub fn words(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(open)) if c == open => quote = None,
            ('\\', None | Some('"')) => word.get_or_insert_default().extend(chars.next()),
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, None) if c.is_whitespace() => words.extend(word.take()),
            (c, _) => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err(format!("{text:?}: a quote is not closed"));
    }
    words.extend(word);
    Ok(words)
}

/// Parses an environment file: one `KEY=value` per line. Empty lines and comments are skipped.
pub fn environment_file(text: &str) -> Result<Vec<String>, String> {
    // A file that was put together from others may have byte order marks in the middle.
    let lines = text.lines().map(|line| line.trim_start_matches(is_blank));
    let variables = lines.zip(1_usize..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    variables
        .map(|(line, number)| environment(line).map_err(|error| format!("line {number}: {error}")))
        .collect()
}

/// Returns a warning for a line such as `export A=1` or `A = 1`, which does not set `A`.
pub fn environment_warning(variable: &str) -> Option<String> {
    let (name, _) = variable.split_once('=').filter(|(name, _)| name.contains(char::is_whitespace))?;
    Some(format!("the name {name:?} has white space in it: write KEY=value, without \"export\" or spaces"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_have_a_short_and_a_long_form() {
        assert_eq!(network("front").unwrap().target, "front");
        assert_eq!(network("name=front,alias=web,alias=www").unwrap().aliases, ["web", "www"]);
        assert!(network("alias=web").is_err());
        let full = network("name=front,ip=10.0.9.7,ip6=FD00::7,driver-opt=a=1,driver-opt=b=x=y").unwrap();
        assert_eq!(full.addresses, ["10.0.9.7", "fd00::7"]);
        assert_eq!(full.driver_attachment_opts["b"], "x=y");
        for (wrong, says) in [
            ("name=front,ip=fd00::7", "ip=fd00::7: expected an IPv4 address"),
            ("name=front,ip6=10.0.9.7", "ip6=10.0.9.7: expected an IPv6 address"),
            ("name=front,ip=10.0.9", "ip=10.0.9: expected an IPv4 address"),
            ("name=front,driver-opt=", "driver-opt=\"\" has no key"),
            ("name=front,mac=1", "\"mac=1\": expected name=<network>"),
        ] {
            let refused = network(wrong).unwrap_err();
            assert!(refused.contains(says), "{refused}");
        }
    }

    #[test]
    fn hosts_have_their_address_in_all_spellings_of_docker() {
        for (text, line) in [
            ("db:192.0.2.2", "192.0.2.2 db"),
            ("db=192.0.2.2", "192.0.2.2 db"),
            ("db:[192.0.2.2]", "192.0.2.2 db"),
            ("db:2001:DB8::1", "2001:db8::1 db"),
            ("db:[2001:db8::1]", "2001:db8::1 db"),
            ("db=2001:db8::1", "2001:db8::1 db"),
            ("db=[2001:db8::1]", "2001:db8::1 db"),
            ("node:host-gateway", "host-gateway node"),
            ("node=host-gateway", "host-gateway node"),
        ] {
            assert_eq!(extra_host(text).as_deref(), Ok(line));
        }
        for wrong in ["db", "db:", ":192.0.2.2", "db:192.0.2", "a:b=192.0.2.2", "192.0.2.2 db", "db:[::1"] {
            assert!(extra_host(wrong).unwrap_err().contains("expected <host>:<IP address>"), "{wrong}");
        }
    }

    #[test]
    fn command_lines_are_split_at_spaces_outside_of_quotes() {
        assert_eq!(words(r#"sh -c "echo 'a b' \"c\"" ''"#).unwrap(), ["sh", "-c", r#"echo 'a b' "c""#, ""]);
        assert!(words("'open").is_err());
    }

    #[test]
    fn comments_and_empty_lines_of_an_environment_file_are_skipped() {
        assert_eq!(environment_file("# x\nA=1\n\nB=2\n\u{feff}C=3").unwrap(), ["A=1", "B=2", "C=3"]);
        assert!(environment_file("# x\n=1").unwrap_err().starts_with("line 2: "));
        assert!(environment_warning("export A=1").unwrap().contains("\"export A\""));
        assert_eq!(environment_warning("A=1 2"), None);
    }
}
