//! Pairs each of Docker's nodes with the node of this swarm that runs on the same machine.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::snapshot::Snapshot;
use crate::import::machine::Machine;
use crate::import::text;

/// By the id of Docker's node.
pub type Machines = BTreeMap<String, Machine>;

/// Nodes match by their address, or else by their host name. Each of `roots` is `[NODE=]DIRECTORY`.
pub fn pair(docker: &Snapshot, ours: &Snapshot, roots: &[String]) -> Result<Machines> {
    let roots = BTreeMap::from_iter(roots.iter().map(|root| root.split_once('=').unwrap_or(("", root))));
    let mut machines = Machines::new();
    for theirs in &docker.nodes {
        let only = |key: fn(&Value) -> &str| {
            let is_same = |node: &&Value| key(node) == key(theirs) && node["Status"]["State"] == "ready";
            let is_unique = docker.nodes.iter().filter(is_same).count() <= 1;
            match Vec::from_iter(ours.nodes.iter().filter(is_same))[..] {
                [node] if is_unique => Some(node),
                _ => None,
            }
        };
        let Some(node) = only(address).or_else(|| only(hostname)) else { continue };
        let root = roots.get(hostname(node)).or(roots.get("")).copied();
        let machine = Machine {
            name: hostname(node).into(),
            node: text(&node["ID"]).into(),
            docker_node: text(&theirs["ID"]).into(),
            docker_root: root.unwrap_or(text(&docker.info["DockerRootDir"])).into(),
        };
        machines.insert(machine.docker_node.clone(), machine);
    }
    for (node, root) in roots {
        ensure!(root.starts_with('/'), "--docker-root {root}: expected an absolute path");
        let is_known = node.is_empty() || machines.values().any(|machine| machine.name == node);
        ensure!(is_known, "--docker-root {node}={root}: no machine of this name is in both swarms");
    }
    Ok(machines)
}

pub fn hostname(node: &Value) -> &str {
    text(&node["Description"]["Hostname"])
}

/// Docker may show `0.0.0.0` as the address of its leader.
pub fn address(node: &Value) -> &str {
    match text(&node["ManagerStatus"]["Addr"]).rsplit_once(':') {
        Some((host, _)) => host.trim_matches(['[', ']']),
        None => text(&node["Status"]["Addr"]),
    }
}
