//! Translates `pid` and `ipc`, and finds the services whose namespaces another one joins.

use compose::Node;
use proto::model::Namespace;

use super::{Context, Result};

const OF_ANOTHER: &str = "service:<name> or container:<a container_name of the project>";

pub(super) fn pid(context: &Context<'_>, service: &Node) -> Result<Namespace> {
    read(context, service, "pid", &[Namespace::Host], "host")
}

/// A namespace that another service joins is shareable, whether the project says so or not.
pub(super) fn ipc(context: &Context<'_>, key: &str, service: &Node) -> Result<Namespace> {
    let plain = [Namespace::Shareable, Namespace::None, Namespace::Host];
    let namespace = read(context, service, "ipc", &plain, "private, shareable, none, host")?;

    let root = context.root();
    let is_joined = || root.entries("services").any(|(_, other)| owner(root, other, "ipc") == Some(key));
    Ok(if namespace == Namespace::Private && is_joined() { Namespace::Shareable } else { namespace })
}

fn read(
    context: &Context<'_>,
    service: &Node,
    key: &str,
    plain: &[Namespace],
    words: &str,
) -> Result<Namespace> {
    let Some((place, text)) = service.get(key).zip(service.text_of(key)) else {
        return Ok(Namespace::Private);
    };
    if let Some(owner) = owner(context.root(), service, key) {
        // There the other service has no namespace of its own to share.
        let inherited = context.root().at(&["services", owner]).and_then(|other| other.text_of(key));
        return Ok(match inherited {
            Some("host") => Namespace::Host,
            _ => Namespace::Service(context.service_name(owner)),
        });
    }

    let namespace = text.to_ascii_lowercase().parse().ok();
    let namespace = namespace.filter(|it| *it == Namespace::Private || plain.contains(it));
    namespace.ok_or_else(|| place.says(format!("expected {words}, {OF_ANOTHER}, found {text:?}")))
}

/// Returns the key of the service whose namespace `service` joins by the key `kind`, such as `network_mode`.
pub(super) fn owner<'a>(root: &'a Node, service: &'a Node, kind: &str) -> Option<&'a str> {
    match service.text_of(kind)?.split_once(':')? {
        ("service", key) => Some(key),
        ("container", name) => {
            let owner =
                root.entries("services").find(|(_, other)| other.text_of("container_name") == Some(name));
            owner.map(|(key, _)| key.as_str())
        }
        _ => None,
    }
}

/// Returns the key of the service of which `service` joins any namespace.
pub(super) fn any_owner<'a>(root: &'a Node, service: &'a Node) -> Option<&'a str> {
    ["network_mode", "pid", "ipc"].into_iter().find_map(|kind| owner(root, service, kind))
}
