//! Checks what no single key shows: references, keys that exclude each other, and circles of dependencies.

use std::collections::HashMap;

use crate::diagnostic::{Result, suggestion};
use crate::node::{Map, Node, Value};
use crate::{references, scalar};

/// Keys of a service that mean the same as a key under `deploy`.
const SYNONYMS: [(&str, &[&str]); 5] = [
    ("scale", &["deploy", "replicas"]),
    ("cpus", &["deploy", "resources", "limits", "cpus"]),
    ("mem_limit", &["deploy", "resources", "limits", "memory"]),
    ("mem_reservation", &["deploy", "resources", "reservations", "memory"]),
    ("pids_limit", &["deploy", "resources", "limits", "pids"]),
];

/// `disabled` holds the services whose profiles are inactive.
pub(crate) fn check(project: &Node, disabled: &Map) -> Result<()> {
    for (_, service) in project.entries("services") {
        check_settings(service)?;
        check_mounts(service)?;
        check_resources(project, service)?;
        check_dependencies(project, service, disabled)?;
    }
    project
        .entries("configs")
        .try_for_each(|(_, config)| check_source(config, &["file", "environment", "content"]))?;
    project.entries("secrets").try_for_each(|(_, secret)| check_source(secret, &["file", "environment"]))?;
    for (_, volume) in
        project.entries("volumes").filter(|(_, volume)| volume.bool_of("external") == Some(true))
    {
        ["driver", "driver_opts", "labels"]
            .into_iter()
            .try_for_each(|key| exclusive(volume, &["external", key]))?;
    }
    check_order(project)
}

fn check_settings(service: &Node) -> Result<()> {
    if service.text_of("image").is_none() && service.get("build").or(service.get("provider")).is_none() {
        return Err(service.place.says("the service needs \"image\" or \"build\""));
    }
    if service.text_of("network_mode").is_some() && service.entries("networks").next().is_some() {
        exclusive(service, &["networks", "network_mode"])?;
    }
    service
        .get("build")
        .into_iter()
        .try_for_each(|build| exclusive(build, &["dockerfile", "dockerfile_inline"]))?;
    let reserved =
        service.at(&["deploy", "resources", "reservations"]).map_or(&[][..], |node| node.items("devices"));
    reserved
        .iter()
        .chain(service.items("gpus"))
        .try_for_each(|request| exclusive(request, &["count", "device_ids"]))?;

    for (key, synonym) in SYNONYMS {
        if let (Some(one), Some(other)) = (service.get(key), service.at(synonym))
            && scalar::text(&one.value) != scalar::text(&other.value)
        {
            return Err(one
                .place
                .says(format!("the value differs from that at {}; keep only one", other.place)));
        }
    }
    if let (Some(platform), Some(build)) = (service.get("platform"), service.get("build"))
        && let built @ [_, ..] = build.items("platforms")
        && built.iter().all(|built| built.text() != platform.text())
    {
        return Err(platform.place.says("this platform is missing from build.platforms"));
    }
    let replicas = service.get("scale").or(service.at(&["deploy", "replicas"]));
    if let (Some(Node { value: Value::Integer(2..), place, .. }), Some(_)) =
        (replicas, service.text_of("container_name"))
    {
        return Err(place.says("a service with a container_name can have only one replica"));
    }
    match service.get("healthcheck").and_then(|check| check.items("test").first()) {
        Some(kind) if !matches!(kind.text(), Some("CMD" | "CMD-SHELL" | "NONE")) => {
            Err(kind.place.says("the list must start with CMD, CMD-SHELL or NONE"))
        }
        _ => Ok(()),
    }
}

fn check_mounts(service: &Node) -> Result<()> {
    let tmpfs =
        service.items("tmpfs").iter().map(|item| (item.text().and_then(|text| text.split(':').next()), item));
    let volumes = service.items("volumes").iter().map(|mount| (mount.text_of("target"), mount));
    let mut targets = HashMap::new();
    for (target, mount) in tmpfs.chain(volumes) {
        if let Some(first) = targets.insert(target, &mount.place) {
            return Err(mount
                .place
                .says(format!("{} is already mounted at {first}", target.unwrap_or_default())));
        }
        if mount.text_of("type") == Some("bind") && mount.text_of("source").is_none() {
            return Err(mount.place.says("a bind mount needs a source"));
        }
    }
    Ok(())
}

fn check_resources(project: &Node, service: &Node) -> Result<()> {
    for references::Reference { section, name, place } in references::resources(service) {
        if project.at(&[section, name]).is_none() {
            let hint = suggestion(name, project.entries(section).map(|(name, _)| name.as_str()));
            return Err(
                place.says(format!("{name:?} is not declared under the top-level key {section:?}{hint}"))
            );
        }
    }
    Ok(())
}

fn check_dependencies(project: &Node, service: &Node, disabled: &Map) -> Result<()> {
    for (name, dependency) in service.entries("depends_on") {
        let message = match (project.at(&["services", name]), disabled.get(name)) {
            (Some(_), _) => continue,
            // A printed project lacks its disabled services, but not the optional dependencies on them.
            (None, _) if dependency.bool_of("required") == Some(false) => continue,
            (None, Some(other)) => {
                let profiles =
                    Vec::from_iter(other.items("profiles").iter().filter_map(Node::text)).join(" or ");
                format!(
                    "the service {name:?} is disabled; activate the profile {profiles}, or set \"required: false\""
                )
            }
            (None, None) => {
                let hint = suggestion(name, project.entries("services").map(|(name, _)| name.as_str()));
                format!("there is no service {name:?}{hint}")
            }
        };
        return Err(dependency.place.says(message));
    }
    Ok(())
}

fn check_source(object: &Node, sources: &[&str]) -> Result<()> {
    let is_elsewhere = object.bool_of("external") == Some(true) || object.get("driver").is_some();
    if !is_elsewhere && sources.iter().all(|key| object.get(key).is_none()) {
        return Err(object
            .place
            .says(format!("one of these keys is needed: {}, external", sources.join(", "))));
    }
    exclusive(object, sources)
}

fn exclusive(node: &Node, keys: &[&str]) -> Result<()> {
    let mut set = keys.iter().filter_map(|key| Some((key, node.get(key)?)));
    match (set.next(), set.next()) {
        (Some((first, _)), Some((second, node))) => {
            Err(node.place.says(format!("{first:?} and {second:?} cannot be used together")))
        }
        _ => Ok(()),
    }
}

/// Searches depth first for a circle. It does not recurse, because a chain of services can be long.
fn check_order(project: &Node) -> Result<()> {
    let mut is_finished: HashMap<&str, bool> = HashMap::new();
    for (name, service) in project.entries("services") {
        is_finished.entry(name).or_insert(false);
        let mut path = vec![(name.as_str(), service.entries("depends_on"))];
        while let Some((current, dependencies)) = path.last_mut() {
            let Some((next, dependency)) = dependencies.next() else {
                is_finished.insert(current, true);
                path.pop();
                continue;
            };
            match (is_finished.get(next.as_str()), project.at(&["services", next])) {
                (Some(false), _) => {
                    let circle =
                        Vec::from_iter(path.iter().map(|(name, _)| *name).skip_while(|name| name != next));
                    return Err(dependency.place.says(format!(
                        "the services depend on each other in a circle: {} → {next}",
                        circle.join(" → ")
                    )));
                }
                (None, Some(service)) => {
                    is_finished.insert(next, false);
                    path.push((next, service.entries("depends_on")));
                }
                _ => {}
            }
        }
    }
    Ok(())
}
