//! Expands the short form of a value, such as `8080:80`, into its long form.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use serde_json::{Value as Json, json};

use crate::paths;

/// Takes the short form and a list for warnings.
pub(crate) type Expand = fn(&str, &mut Vec<String>) -> Result<Json, String>;

pub(crate) fn health_test(command: &str, _: &mut Vec<String>) -> Result<Json, String> {
    Ok(json!(["CMD-SHELL", command]))
}

pub(crate) fn gpus(text: &str, _: &mut Vec<String>) -> Result<Json, String> {
    match text {
        "all" => Ok(json!([{ "count": "all" }])),
        _ => Err(format!("expected \"all\" or a list, found {text:?}")),
    }
}

/// `SOURCE[:TARGET[:PERMISSIONS]]`
pub(crate) fn device(text: &str, _: &mut Vec<String>) -> Result<Json, String> {
    let (source, target, permissions) = match text.split(':').collect::<Vec<_>>()[..] {
        [source] => (source, "", "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => return Err(format!("{text:?} has too many colons; use the keys source and target")),
    };
    let target = if target.is_empty() { source } else { target };
    Ok(json!({ "source": source, "target": target, "permissions": permissions }))
}

/// `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, where both ports may be ranges. Returns one entry for each target.
pub(crate) fn ports(text: &str, _: &mut Vec<String>) -> Result<Json, String> {
    let mut parts = text.rsplitn(3, ':');
    let [target, published, address] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let (target, protocol) = target.split_once('/').unwrap_or((target, ""));
    let protocol = if protocol.is_empty() { "tcp".into() } else { protocol.to_ascii_lowercase() };
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err(format!("unknown protocol {protocol:?}: expected tcp, udp or sctp"));
    }
    let address = without_brackets(address);
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(format!("{address:?} is not an IP address"));
    }
    let targets = port_range(target)?;
    let range = (!published.is_empty()).then(|| port_range(published)).transpose()?;
    if targets.len() > 1 && range.as_ref().is_some_and(|range| range.len() != targets.len()) {
        return Err(format!("the ranges {published} and {target} differ in length"));
    }
    let mut ports = Vec::from_iter(targets.clone().enumerate().map(|(offset, target)| {
        let published = match &range {
            Some(range) if range.len() == targets.len() => (usize::from(*range.start()) + offset).to_string(),
            Some(range) => format!("{}-{}", range.start(), range.end()),
            None => String::new(),
        };
        without_empty(
            json!({ "host_ip": address, "published": published, "target": target, "protocol": protocol }),
        )
    }));
    // Compose sorts them as text.
    ports.sort_by_cached_key(|port| port["target"].to_string());
    Ok(ports.into())
}

fn port_range(text: &str) -> Result<RangeInclusive<u16>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(format!(
            "{text:?} is not a port: expected a number up to 65535, or a range such as 8000-8009"
        )),
    }
}

/// `[SOURCE:]TARGET[:OPTION,…]`
pub(crate) fn mount(text: &str, warnings: &mut Vec<String>) -> Result<Json, String> {
    let mut parts = Vec::from_iter(text.split(':'));
    if paths::has_drive_letter(text) {
        parts[0] = &text[..2 + parts.remove(1).len()];
    }
    let (source, target, options) = match parts[..] {
        _ if parts.contains(&"") => {
            return Err(format!("expected [SOURCE:]TARGET[:OPTIONS], found {text:?}"));
        }
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(format!("{text:?} has too many colons; use the keys type, source and target")),
    };
    let is_path = source.starts_with(['.', '/', '~']) || paths::has_drive_letter(source);
    let kind = if is_path { "bind" } else { "volume" };
    let mut mount = json!({ "type": kind, "source": source, "target": target, kind: {} });
    for option in options.split_terminator(',') {
        match option {
            "ro" | "rw" => mount["read_only"] = (option == "ro").into(),
            "nocopy" => mount["volume"]["nocopy"] = true.into(),
            "z" | "Z" => mount["bind"]["selinux"] = option.into(),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                mount["bind"]["propagation"] = option.into();
            }
            // These matter only to Docker Desktop.
            "cached" | "consistent" | "delegated" => {}
            _ => warnings.push(format!("the mount option {option:?} is unknown and has no effect")),
        }
    }
    Ok(without_empty(mount))
}

/// `HOST=ADDRESS` or `HOST:ADDRESS`, with one or more addresses. Returns `HOST=ADDRESS` for each.
pub(crate) fn hosts(text: &str) -> Result<impl Iterator<Item = String>, String> {
    let entry = text.split_once('=').or_else(|| text.split_once(':'));
    let entry = entry.filter(|(host, _)| (1..=255).contains(&host.len()) && !host.contains(':'));
    let (host, addresses) = entry.ok_or_else(|| format!("expected HOST=ADDRESS, found {text:?}"))?;
    Ok(addresses.split(',').map(move |address| format!("{host}={}", without_brackets(address))))
}

fn without_empty(mut object: Json) -> Json {
    if let Json::Object(keys) = &mut object {
        keys.retain(|_, value| value != "");
    }
    object
}

fn without_brackets(address: &str) -> &str {
    address.strip_prefix('[').and_then(|address| address.strip_suffix(']')).unwrap_or(address)
}
