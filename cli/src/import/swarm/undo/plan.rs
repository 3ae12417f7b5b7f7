//! Decides which of this swarm's volumes go back to Docker. It is pure.
//!
//! Invariant: Docker's volume gets the data that the service uses now, and nobody else writes to either side. If that
//! is not certain, the plan fails.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use proto::model::{Slot, SlotMount};

use crate::import::api::node::Node;
use crate::import::api::service::Service;
use crate::import::api::task::Task;
use crate::import::copy_back::Copied;
use crate::import::machine::Machine;
use crate::import::swarm::mounts::{self, Storage};
use crate::import::swarm::snapshot::Snapshot;
use crate::import::swarm::survey::Survey;
use crate::import::swarm::{data, docker_service};

/// This swarm's volumes, by name.
#[derive(Default)]
pub struct Stock {
    /// The plain directories on the machines that are in both swarms.
    pub on_disks: Vec<(Machine, String)>,
    /// The id of the node with the current copy, if the managers know one.
    pub current: BTreeMap<String, String>,
    /// Several copies could be the current one.
    pub undecided: BTreeSet<String>,
}

#[derive(Default)]
pub struct Plan {
    pub copies: BTreeMap<Machine, Vec<Copied>>,
    pub warnings: Vec<String>,
}

/// The volumes that the import has made for one mount.
struct Source {
    /// Their name in this swarm, which may contain placeholders.
    template: String,
    /// The generated name of Docker's unnamed volume. Any other one has the same name in both swarms.
    docker_name: Option<String>,
}

/// `services` are Docker's stopped services whose volumes were copied completely.
pub fn plan(survey: &Survey, stock: &Stock, services: &[&Service]) -> Result<Plan> {
    let mut plan = Plan::default();
    for service in services {
        let home = docker_service::way_back(service)?.node;
        for source in sources(&survey.ours, service)? {
            check_nodes(survey, stock, service, &source, &home)?;

            let found = find(stock, service, &source);
            if found.is_empty() {
                let template = &source.template;
                plan.warnings
                    .push(format!("this swarm has no volume {template}, so Docker's stays as it is"));
            }
            for (machine, copy) in found {
                check_writers(survey, services, machine, &copy)?;
                plan.copies.entry(machine.clone()).or_default().push(copy);
            }
        }
    }

    // Services may share a volume.
    for copies in plan.copies.values_mut() {
        copies.sort();
        copies.dedup();
    }
    Ok(plan)
}

fn sources(ours: &Snapshot, service: &Service) -> Result<Vec<Source>> {
    let name = service.name();
    let mut spec = docker_service::original_spec(service).clone();
    docker_service::forget_way_back(&mut spec);

    let mut by_path = Vec::new();
    for mount in spec.mounts() {
        if let Storage::Named(template) = mounts::storage(mount) {
            by_path.push((mount.target.clone(), Source { template: template.into(), docker_name: None }));
        }
    }
    for (path, volume) in docker_service::way_back(service)?.unnamed {
        let mount = SlotMount { service: name.into(), slot: Slot(u64::from(!spec.is_global())), path };
        let template = data::name_of_copy(&spec, &mount);
        by_path.push((mount.path, Source { template, docker_name: Some(volume) }));
    }

    // A deploy may have given the service another volume, which Docker's service does not know.
    let present = ours.service_named(name).map(|it| it.spec.mounts()).unwrap_or_default();
    for (path, source) in &by_path {
        let expand = |template: &str| mounts::expand(template, name, Some(1), None);
        if let Some(mount) = present.iter().find(|mount| mount.has_target(path) && !mount.source.is_empty()) {
            ensure!(
                expand(&mount.source) == expand(&source.template),
                "{name} now mounts {} at {path}, and not {}",
                mount.source,
                source.template
            );
        }
    }
    Ok(by_path.into_iter().map(|(_, source)| source).collect())
}

/// Fails unless the current copies are on machines on which Docker's tasks find them. `home` is the id of Docker's node to
/// which the service returns, or empty.
fn check_nodes(survey: &Survey, stock: &Stock, service: &Service, source: &Source, home: &str) -> Result<()> {
    let pattern = mounts::expand(&source.template, service.name(), None, None);
    if let Some(name) = stock.undecided.iter().find(|name| mounts::matches(&pattern, name)) {
        bail!("volume {name} has several copies: choose one with \"swarmctl volume place\"");
    }

    let home = match survey.machines.get(home) {
        None if !home.is_empty() => {
            let host = survey.docker.node(home).map_or("a removed node", Node::hostname);
            bail!(
                "the data of {} belongs on {host}, which is not a ready node of both swarms",
                service.name()
            );
        }
        home => home,
    };

    let mut current = stock.current.iter().filter(|(name, _)| mounts::matches(&pattern, name)).peekable();
    // Without a record, any node may have a volume of that name.
    if home.is_none()
        && current.peek().is_none()
        && let Some(node) = survey.ours.nodes.iter().find(|node| !node.is_ready())
    {
        bail!("volume {pattern} may be on {}, which is down", node.hostname());
    }

    for (name, node) in current {
        let host = survey.ours.node(node).map_or("a removed node", Node::hostname);
        if let Some(home) = home.filter(|home| home.node != *node) {
            bail!(
                "volume {name} is on {host} now: \"swarmctl volume move {name} {}\" brings it back",
                home.name
            );
        }
        ensure!(
            stock.on_disks.iter().any(|(machine, found)| machine.node == *node && found == name),
            "volume {name} belongs on {host}, which lacks it or is not a ready node of both swarms"
        );
    }
    Ok(())
}

/// Leaves out the former copies that a move or a failover has left behind.
fn find<'a>(stock: &'a Stock, service: &Service, source: &Source) -> Vec<(&'a Machine, Copied)> {
    let mut found = Vec::new();
    for (machine, name) in &stock.on_disks {
        let pattern = mounts::expand(&source.template, service.name(), None, Some(&machine.name));
        let is_current = stock.current.get(name).is_none_or(|node| *node == machine.node);
        if mounts::matches(&pattern, name) && is_current {
            let docker_name = source.docker_name.as_ref().unwrap_or(name).clone();
            found.push((machine, Copied { docker_name, name: name.clone() }));
        }
    }
    found
}

fn check_writers(survey: &Survey, leaving: &[&Service], machine: &Machine, copy: &Copied) -> Result<()> {
    let stays = |service: &&Service| leaving.iter().all(|other| other.name() != service.name());
    let sides = [
        ("this swarm", &survey.ours, &machine.node, &copy.name),
        ("Docker", &survey.docker, &machine.docker_node, &copy.docker_name),
    ];

    for (owner, swarm, node, volume) in sides {
        for service in swarm.services.iter().filter(stays) {
            let writes = |task: &Task| {
                let written = task.spec.container.mounts.iter().filter(|mount| !mount.read_only);
                let mut names = written
                    .map(|it| mounts::expand(&it.source, service.name(), task.slot, Some(&machine.name)));
                task.is_running() && task.node_id == *node && names.any(|name| name == *volume)
            };
            ensure!(
                !swarm.tasks_of(service).any(writes),
                "{} writes to volume {volume} in {owner}: stop it first",
                service.name()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
