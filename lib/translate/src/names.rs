//! Turns Compose names into valid swarm names. Compose allows longer names and more punctuation.
//!
//! Invariant: these names never change between releases, or a deploy would lose track of its services and volumes.

use compose::{Node, Project};
use proto::decisions::Decision;
use proto::model::{DataKind, NameRule, Volume, VolumeKind};
use proto::stack::ResourceNames;

use super::folders::relative;
use super::{Context, is_set};

const SECTIONS: [(&str, NameRule); 3] =
    [("networks", NameRule::OBJECT), ("secrets", NameRule::DATA), ("configs", NameRule::DATA)];

pub fn service(stack: &str, key: &str) -> String {
    valid(NameRule::SERVICE, &format!("{stack}_{key}"))
}

/// As in Compose, a service without `image` gets its name from the project.
pub(super) fn image(stack: &str, key: &str, service: &Node) -> String {
    service.text_of("image").map_or_else(|| format!("{stack}-{key}").to_ascii_lowercase(), Into::into)
}

/// The name of a network, volume, secret or config.
pub(super) fn object(section: &str, node: &Node) -> String {
    let name = node.text_of("name").unwrap_or_default();
    match SECTIONS.iter().find(|(known, _)| *known == section) {
        Some((_, rule)) if !is_set(node, "external") => valid(*rule, name),
        _ => name.into(),
    }
}

/// The names of the objects that only services whose profiles are off use.
pub(super) fn inactive_resources(project: &Project) -> ResourceNames {
    let names = |section| project.inactive_resources(section).map(|node| object(section, node)).collect();
    let binds = project.inactive_mounts().iter().filter(|mount| mount.text_of("type") == Some("bind"));
    let sources = binds.filter_map(|mount| mount.text_of("source"));
    let folders =
        sources.map(|path| relative(path.as_ref(), project.directory()).display().to_string()).collect();

    ResourceNames {
        networks: names("networks"),
        secrets: names("secrets"),
        configs: names("configs"),
        folders,
    }
}

/// Returns the names of the `volumes` that the project declares as external, and of the named ones that it lacks.
pub fn undeclared_volumes(project: &Project, volumes: &[Volume]) -> Vec<String> {
    let active = project.root().entries("volumes").map(|(_, node)| node);
    let declared = Vec::from_iter(active.chain(project.inactive_resources("volumes")));

    let is_undeclared = |volume: &&Volume| {
        let matching =
            declared.iter().filter(|node| may_become(&object("volumes", node), volume.id.as_str()));
        let is_external = matching.map(|node| is_set(node, "external")).max();
        is_external.unwrap_or(volume.kind == VolumeKind::Named)
    };
    volumes.iter().filter(is_undeclared).map(|volume| volume.id.to_string()).collect()
}

/// A declared name may have placeholders, such as `data-{{.Task.Slot}}`.
fn may_become(declared: &str, name: &str) -> bool {
    match (declared.split_once("{{"), declared.rsplit_once("}}")) {
        (Some((before, _)), Some((_, after))) => name.starts_with(before) && name.ends_with(after),
        _ => declared == name,
    }
}

/// The name of the config that carries a path of the project, and of its volume if it has one.
pub(super) fn project_files(stack: &str, path: &str) -> String {
    let last = path.rsplit('/').next().unwrap_or_default();
    with_checksum(NameRule::DATA, &format!("{stack}_{last}"), path)
}

/// The name of the secret that holds an encrypted variable of a service.
pub(super) fn secret_variable(stack: &str, service: &str, variable: &str) -> String {
    with_checksum(NameRule::DATA, &format!("{stack}_{service}_{variable}"), &format!("{service}={variable}"))
}

/// Tells the user about each object that cannot have its usual name.
pub(super) fn announce_changes(context: &mut Context<'_>) {
    let (root, stack) = (context.root(), context.stack);
    let services =
        root.entries("services").map(|(key, _)| (key, format!("{stack}_{key}"), service(stack, key)));
    let objects = SECTIONS.iter().flat_map(|(section, _)| {
        let usual = |node: &Node| node.text_of("name").unwrap_or_default().to_owned();
        root.entries(section).map(move |(key, node)| (key, usual(node), object(section, node)))
    });
    for (key, usual, name) in services.chain(objects).filter(|(_, usual, name)| usual != name) {
        let decision = Decision {
            one: &format!("is named {name}, since a swarm does not allow {usual}"),
            many: "get shorter or simpler names, since a swarm does not allow theirs",
            alternative: "a shorter name with only letters, digits and inner hyphens is kept",
        };
        context.decisions.add(key, decision);
    }
}

fn valid(rule: NameRule, name: &str) -> String {
    if rule.check(name).is_ok() { name.into() } else { with_checksum(rule, name, name) }
}

/// Keeps as much of `readable` as the rule allows. The checksum of `identity` keeps similar names apart.
fn with_checksum(rule: NameRule, readable: &str, identity: &str) -> String {
    let mut checksum = flate2::Crc::new();
    checksum.update(identity.as_bytes());
    let suffix = format!("-{:08x}", checksum.sum());
    let kept = readable.chars().skip_while(|c| !c.is_ascii_alphanumeric()).filter(|c| rule.allows(*c));
    String::from_iter(kept.take(rule.max_length - suffix.len())) + &suffix
}

/// The top-level key under which a project declares this kind.
pub(crate) const fn data_section(kind: DataKind) -> &'static str {
    match kind {
        DataKind::Secret => "secrets",
        DataKind::Config => "configs",
    }
}
