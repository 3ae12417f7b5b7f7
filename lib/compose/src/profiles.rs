//! Removes the services that no active profile selects, and the objects that the remaining services do not use.

use std::collections::{BTreeMap, HashSet};

use crate::node::{Map, Node};
use crate::{references, schema};

/// The part of a project that the active profiles leave out.
pub(crate) struct Inactive {
    pub services: Vec<String>,
    /// The networks, volumes and other objects that only these services use, each with its section.
    pub resources: Vec<(&'static str, Node)>,
    pub mounts: Vec<Node>,
    /// All objects that no enabled service uses, by their section and key.
    pub unused: BTreeMap<(&'static str, String), Node>,
}

/// Removes and returns the services whose profiles are all inactive, except the `wanted` one and those that it needs.
pub(crate) fn select(project: &mut Node, active: &[String], wanted: Option<&str>) -> Map {
    // Compose reads an unset `COMPOSE_PROFILES` as the one profile with the empty name.
    let active: HashSet<&str> =
        if active.is_empty() { [""].into() } else { active.iter().map(String::as_str).collect() };
    let needed = wanted.map(|key| with_dependencies(project, key)).unwrap_or_default();

    let is_enabled = |key: &String, service: &Node| {
        service.items("profiles").is_empty()
            || active.contains("*")
            || needed.contains(key)
            || profiles_of(service).any(|profile| active.contains(profile))
    };
    let services = project.or_insert("services", ()).map_mut();
    services.extract_if(.., |key, service| !is_enabled(key, service)).collect()
}

fn profiles_of(service: &Node) -> impl Iterator<Item = &str> {
    service.items("profiles").iter().filter_map(Node::text)
}

/// Returns the `wanted` service, and the services of its profiles that it needs, directly or through others.
fn with_dependencies(project: &Node, wanted: &str) -> HashSet<String> {
    let profiles: HashSet<_> = project.at(&["services", wanted]).into_iter().flat_map(profiles_of).collect();

    let mut found = HashSet::new();
    let mut unvisited = vec![wanted];
    while let Some(key) = unvisited.pop() {
        let Some(service) = project.at(&["services", key]) else { continue };
        if profiles_of(service).any(|profile| profiles.contains(profile)) && found.insert(key.to_owned()) {
            unvisited.extend(references::services(service));
        }
    }
    found
}

/// Removes the objects that no enabled service uses.
pub(crate) fn remove_unused(project: &mut Node, disabled: Map) -> Inactive {
    let used = resources_of(project.entries("services").map(|(_, service)| service));
    let used_by_disabled = resources_of(disabled.values());

    let mut resources = Vec::new();
    let mut unused = BTreeMap::new();
    for (section, _) in schema::sections().filter(|(section, _)| *section != "services") {
        let Some(objects) = project.get_mut(section).map(Node::map_mut) else { continue };
        for (key, object) in objects.extract_if(.., |key, _| !used.contains(&(section, key.clone()))) {
            if used_by_disabled.contains(&(section, key.clone())) {
                resources.push((section, object.clone()));
            }
            unused.insert((section, key), object);
        }
        if objects.is_empty() {
            project.remove(section);
        }
    }

    let mounts = disabled.values().flat_map(|service| service.items("volumes")).cloned().collect();
    Inactive { services: disabled.into_keys().collect(), resources, mounts, unused }
}

/// The section and key of each object that these services use.
fn resources_of<'a>(services: impl Iterator<Item = &'a Node>) -> HashSet<(&'static str, String)> {
    let references = services.flat_map(references::resources);
    references.map(|reference| (reference.section, reference.name.to_owned())).collect()
}
