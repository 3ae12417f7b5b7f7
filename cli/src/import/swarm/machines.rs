//! Pairs each of Docker's nodes with the node of this swarm that runs on the same machine.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::snapshot::Snapshot;
use crate::import::api::node::Node;
use crate::import::machine::Machine;

/// By the id of Docker's node.
pub type Machines = BTreeMap<String, Machine>;

/// Nodes match by their address, or else by their host name. Each of `roots` is `[NODE=]DIRECTORY`.
pub fn pair(docker: &Snapshot, ours: &Snapshot, roots: &[String]) -> Result<Machines> {
    let roots = BTreeMap::from_iter(roots.iter().map(|root| root.split_once('=').unwrap_or(("", root))));

    let mut machines = Machines::new();
    for theirs in &docker.nodes {
        let match_by = |key| only_match(docker, ours, theirs, key);
        let Some(node) = match_by(Node::address).or_else(|| match_by(Node::hostname)) else { continue };

        let root = roots.get(node.hostname()).or(roots.get("")).copied();
        let machine = Machine {
            name: node.hostname().into(),
            node: node.id.clone(),
            docker_node: theirs.id.clone(),
            docker_root: root.unwrap_or(&docker.info.root_dir).into(),
        };
        machines.insert(theirs.id.clone(), machine);
    }

    for (node, root) in roots {
        ensure!(root.starts_with('/'), "--docker-root {root}: expected an absolute path");
        let is_known = node.is_empty() || machines.values().any(|machine| machine.name == node);
        ensure!(is_known, "--docker-root {node}={root}: no machine of this name is in both swarms");
    }
    Ok(machines)
}

/// Returns our node with the same `key` as `theirs`, unless several ready nodes of one swarm share that key.
fn only_match<'a>(
    docker: &Snapshot,
    ours: &'a Snapshot,
    theirs: &Node,
    key: fn(&Node) -> &str,
) -> Option<&'a Node> {
    let is_same = |node: &&Node| key(node) == key(theirs) && node.is_ready();
    let is_unique = docker.nodes.iter().filter(is_same).count() <= 1;

    match Vec::from_iter(ours.nodes.iter().filter(is_same))[..] {
        [node] if is_unique => Some(node),
        _ => None,
    }
}
