//! Lists what a service refers to by name.

use crate::diagnostic::Place;
use crate::node::Node;

pub(crate) struct Reference<'a> {
    /// The top-level key that must have the name.
    pub section: &'static str,
    pub name: &'a str,
    pub place: &'a Place,
}

/// The networks, volumes, secrets, configs and models of a service.
pub(crate) fn resources(service: &Node) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    for section in ["networks", "models"] {
        let entries = service.entries(section);
        references.extend(entries.map(|(name, node)| Reference { section, name, place: &node.place }));
    }
    let volumes = service.items("volumes").iter().filter(|mount| mount.text_of("type") == Some("volume"));
    let build_secrets = service.get("build").map_or(&[][..], |build| build.items("secrets"));
    let grants = [
        ("secrets", service.items("secrets")),
        ("secrets", build_secrets),
        ("configs", service.items("configs")),
    ];
    let grants =
        grants.into_iter().flat_map(|(section, items)| items.iter().map(move |item| (section, item)));
    for (section, item) in volumes.map(|mount| ("volumes", mount)).chain(grants) {
        references.extend(item.text_of("source").map(|name| Reference { section, name, place: &item.place }));
    }
    references
}

/// The services that a completed service depends on, and those whose images are contexts of its build.
pub(crate) fn services(service: &Node) -> impl Iterator<Item = &str> {
    let contexts = service.get("build").into_iter().flat_map(|build| build.entries("additional_contexts"));
    let bases = contexts.filter_map(|(_, context)| context.text()?.strip_prefix("service:"));
    service.entries("depends_on").map(|(key, _)| key.as_str()).chain(bases)
}

/// The services that a service needs without `depends_on`, each with whether it restarts when that service does.
pub(crate) fn implied_dependencies(service: &Node) -> Vec<(&str, &Place, bool)> {
    let mut dependencies = Vec::new();
    for link in service.items("links") {
        dependencies.extend(first_part(link).map(|name| (name, &link.place, true)));
    }
    for namespace in ["network_mode", "ipc", "pid", "uts"].into_iter().filter_map(|key| service.get(key)) {
        let owner = namespace.text().and_then(|mode| mode.strip_prefix("service:"));
        dependencies.extend(owner.map(|name| (name, &namespace.place, true)));
    }
    for source in service.items("volumes_from") {
        let is_container = source.text().is_some_and(|text| text.starts_with("container:"));
        dependencies
            .extend(first_part(source).filter(|_| !is_container).map(|name| (name, &source.place, false)));
    }
    dependencies
}

fn first_part(node: &Node) -> Option<&str> {
    node.text()?.split(':').next()
}
