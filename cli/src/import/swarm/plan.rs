//! Decides what becomes of each of Docker's services, and which ones move together. It is pure.

use std::collections::BTreeSet;

use super::data::{self, Data};
use super::disks::Disks;
use super::docker_service;
use super::machines::Machines;
use super::snapshot::Snapshot;
use crate::import::api::node::Node;
use crate::import::api::service::{Service, ServiceSpec};
use crate::import::volumes::Transfer;

/// A stack, or a service without one, together with all others that share a volume with it.
pub type Step = Vec<Planned>;

pub struct Planned {
    pub name: String,
    /// Its stack, or else its own name.
    pub unit: String,
    pub fate: Fate,
    /// As Docker has it.
    pub source: Service,
    /// For this swarm: it refers to other objects by name.
    pub spec: ServiceSpec,
    /// The number of its tasks that run in Docker.
    pub running: usize,
    pub data: Data,
    /// The volumes with a plain name that are on one node, where the service must stay.
    pub placed: Vec<String>,
    pub notes: Vec<String>,
    pub obstacles: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Moves,
    HasMoved,
    /// It is a job, which would run again if it were created.
    Stays,
}

pub fn plan(docker: &Snapshot, ours: &Snapshot, machines: &Machines, disks: &Disks) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for source in &docker.services {
        let planned = service(docker, ours, machines, disks, source);
        let is_tied =
            |other: &Planned| other.unit == planned.unit || other.data.shares_a_volume(&planned.data);

        let mut step = Vec::from_iter(steps.extract_if(.., |step| step.iter().any(is_tied)).flatten());
        step.push(planned);
        steps.push(step);
    }
    steps.iter_mut().for_each(place_volumes);
    steps
}

/// Returns the spec as the user made it, with the names of its networks, and the ports that Docker has
/// chosen.
pub fn portable_spec(docker: &Snapshot, source: &Service) -> ServiceSpec {
    let mut spec = docker_service::original_spec(source).clone();
    docker_service::forget_way_back(&mut spec);

    spec.task.networks = spec.attachments().to_vec();
    spec.legacy_networks.clear();
    for attachment in &mut spec.task.networks {
        if let Some(network) = docker.networks.get(&attachment.target) {
            attachment.target.clone_from(&network.name);
        }
    }

    for secret in &mut spec.task.container.secrets {
        secret.id.clear();
    }
    for config in &mut spec.task.container.configs {
        config.id.clear();
    }

    if !source.endpoint.ports.is_empty() {
        spec.endpoint.get_or_insert_default().ports.clone_from(&source.endpoint.ports);
    }
    spec
}

pub fn unit(source: &Service) -> &str {
    source.spec.stack().unwrap_or(source.name())
}

fn service(
    docker: &Snapshot,
    ours: &Snapshot,
    machines: &Machines,
    disks: &Disks,
    source: &Service,
) -> Planned {
    let name = source.name();
    let mut planned = Planned {
        name: name.into(),
        unit: unit(source).into(),
        fate: Fate::Moves,
        source: source.clone(),
        spec: portable_spec(docker, source),
        running: docker.tasks_of(source).filter(|task| task.is_running()).count(),
        data: Data::default(),
        placed: Vec::new(),
        notes: Vec::new(),
        obstacles: Vec::new(),
    };

    match (docker_service::is_stopped(source), ours.service_named(name).is_some()) {
        _ if planned.spec.is_job() => planned.fate = Fate::Stays,
        (true, true) => planned.fate = Fate::HasMoved,
        (true, false) => {
            planned.obstacles.push("an earlier import has stopped it: start it again with --undo".into());
        }
        (false, true) => planned.obstacles.push("this swarm has a service of that name".into()),
        (false, false) => {
            planned.translate_constraints(docker, machines);
            planned.find_data(docker, machines, disks);
            planned.note_shared_networks(docker);
        }
    }
    planned
}

/// A volume that tasks have on several nodes stays a separate one on each, as in Docker.
fn place_volumes(step: &mut Step) {
    let all = named_transfers(step);
    for planned in step.iter_mut().filter(|planned| !planned.spec.is_global()) {
        let sources = BTreeSet::from_iter(planned.spec.mounts().iter().map(|mount| mount.source.as_str()));
        let names = BTreeSet::from_iter(planned.data.named.iter().map(|transfer| transfer.name.as_str()));

        for &name in names.iter().filter(|name| sources.contains(*name)) {
            if is_only_copy(name, &all) {
                planned.placed.push(name.into());
            } else {
                planned.notes.push(format!("each node keeps its own {name}, and a task may start on any"));
            }
        }
    }
}

/// Each named volume of a step, once for each machine that has it.
pub(super) fn named_transfers(step: &[Planned]) -> BTreeSet<Transfer> {
    step.iter().flat_map(|planned| planned.data.named.iter().cloned()).collect()
}

pub(super) fn is_only_copy(name: &str, all: &BTreeSet<Transfer>) -> bool {
    all.iter().filter(|transfer| transfer.name == name).count() == 1
}

impl Planned {
    fn translate_constraints(&mut self, docker: &Snapshot, machines: &Machines) {
        let Some(mut placement) = self.spec.task.placement.take() else { return };
        for constraint in &mut placement.constraints {
            if let Some(translated) = self.translate_constraint(docker, machines, constraint) {
                *constraint = translated;
            }
        }
        self.spec.task.placement = Some(placement);
    }

    /// A node has another id in this swarm, and maybe another name. Returns `None` if the constraint stays.
    fn translate_constraint(
        &mut self,
        docker: &Snapshot,
        machines: &Machines,
        constraint: &str,
    ) -> Option<String> {
        let operator = if constraint.contains("==") { "==" } else { "!=" };
        let (key, value) = constraint.split_once(operator)?;
        let key = key.trim().to_ascii_lowercase();
        let value = value.trim();

        if key.starts_with("engine.labels.") {
            self.notes.push(format!("its constraint on {key} needs \"swarmd --label\" on the nodes"));
        }

        let is_meant = |node: &&Node| match key.as_str() {
            "node.id" => node.id == value,
            "node.hostname" => node.hostname().eq_ignore_ascii_case(value),
            _ => false,
        };
        let [node] = Vec::from_iter(docker.nodes.iter().filter(is_meant))[..] else { return None };
        let Some(machine) = machines.get(&node.id) else {
            if operator == "==" {
                let host = node.hostname();
                self.obstacles.push(format!("it must run on {host}, which has not joined this swarm"));
            }
            return None;
        };

        let ours = if key == "node.id" { &machine.node } else { &machine.name };
        (ours != value).then(|| format!("{key}{operator}{ours}"))
    }

    fn find_data(&mut self, docker: &Snapshot, machines: &Machines, disks: &Disks) {
        let found = data::find(docker, machines, disks, &self.source, &self.spec);
        self.notes.extend(found.notes);
        self.obstacles.extend(found.obstacles);
        self.data = found.data;
        self.data.mount_unnamed(&mut self.spec);
    }

    fn note_shared_networks(&mut self, docker: &Snapshot) {
        let others =
            docker.services.iter().filter(|it| unit(it) != self.unit && !docker_service::is_stopped(it));

        for attachment in self.source.spec.attachments() {
            let Some(network) = docker.networks.get(&attachment.target) else { continue };
            let attached = others.clone().filter(|other| other.spec.is_attached_to(&attachment.target));
            let sharing = Vec::from_iter(BTreeSet::from_iter(attached.map(unit)));

            if network.driver == "overlay" && !sharing.is_empty() {
                self.notes.push(format!(
                    "on network {}, it reaches {} only when both have moved",
                    network.name,
                    sharing.join(", ")
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests;
