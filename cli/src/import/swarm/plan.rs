//! Decides what becomes of each of Docker's services, and which ones move together. It is pure.

use std::collections::BTreeSet;

use proto::model::STACK_LABEL;
use serde_json::Value;

use super::data::{self, Data};
use super::disks::Disks;
use super::docker_service;
use super::machines::{Machines, hostname};
use super::snapshot::{self, Snapshot};
use crate::import::volumes::Transfer;
use crate::import::{each_mut, items, tasks, text};

/// A stack, or a service without one, together with all others that share a volume with it.
pub type Step = Vec<Planned>;

pub struct Planned {
    pub name: String,
    /// Its stack, or else its own name.
    pub unit: String,
    pub fate: Fate,
    /// As Docker has it.
    pub source: Value,
    /// For this swarm: it refers to other objects by name.
    pub spec: Value,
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

/// Returns the spec as the user made it, with the names of its networks, and the ports that Docker has chosen.
pub fn portable_spec(docker: &Snapshot, source: &Value) -> Value {
    let mut spec = docker_service::original_spec(source).clone();
    docker_service::forget_way_back(&mut spec);

    spec["TaskTemplate"]["Networks"] = snapshot::attachments(&spec).into();
    spec["Networks"] = Value::Null;
    each_mut(&mut spec, "/TaskTemplate/Networks", |attachment| {
        if let Some(network) = docker.networks.get(text(&attachment["Target"])) {
            attachment["Target"] = network["Name"].clone();
        }
    });
    each_mut(&mut spec, "/TaskTemplate/ContainerSpec/Secrets", |grant| grant["SecretID"] = Value::Null);
    each_mut(&mut spec, "/TaskTemplate/ContainerSpec/Configs", |grant| grant["ConfigID"] = Value::Null);
    if !items(&source["Endpoint"]["Ports"]).is_empty() {
        spec["EndpointSpec"]["Ports"] = source["Endpoint"]["Ports"].clone();
    }
    spec
}

pub fn unit(source: &Value) -> &str {
    source["Spec"]["Labels"][STACK_LABEL].as_str().unwrap_or(snapshot::name(source))
}

fn service(
    docker: &Snapshot,
    ours: &Snapshot,
    machines: &Machines,
    disks: &Disks,
    source: &Value,
) -> Planned {
    let name = snapshot::name(source);
    let mut planned = Planned {
        name: name.into(),
        unit: unit(source).into(),
        fate: Fate::Moves,
        source: source.clone(),
        spec: portable_spec(docker, source),
        running: docker.tasks_of(source).filter(|task| tasks::is_running(task)).count(),
        data: Data::default(),
        placed: Vec::new(),
        notes: Vec::new(),
        obstacles: Vec::new(),
    };

    let is_job = ["ReplicatedJob", "GlobalJob"].iter().any(|mode| planned.spec["Mode"][mode].is_object());
    match (docker_service::is_stopped(source), ours.service_named(name).is_some()) {
        _ if is_job => planned.fate = Fate::Stays,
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
    for planned in step.iter_mut().filter(|planned| !snapshot::is_global(&planned.spec)) {
        let sources =
            BTreeSet::from_iter(snapshot::mounts(&planned.spec).iter().map(|it| text(&it["Source"])));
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
        let Self { spec, notes, obstacles, .. } = self;
        each_mut(spec, "/TaskTemplate/Placement/Constraints", |constraint| {
            let operator = if text(constraint).contains("==") { "==" } else { "!=" };
            let Some((key, value)) = text(constraint).split_once(operator) else { return };
            let key = key.trim().to_ascii_lowercase();
            let value = value.trim();

            let is_meant = |node: &&Value| match key.as_str() {
                "node.id" => node["ID"] == value,
                "node.hostname" => hostname(node).eq_ignore_ascii_case(value),
                _ => false,
            };
            if key.starts_with("engine.labels.") {
                notes.push(format!("its constraint on {key} needs \"swarmd --label\" on the nodes"));
            }
            let [node] = Vec::from_iter(docker.nodes.iter().filter(is_meant))[..] else { return };
            match machines.get(text(&node["ID"])) {
                Some(machine) if key == "node.id" => {
                    *constraint = format!("{key}{operator}{}", machine.node).into();
                }
                Some(machine) if machine.name != value => {
                    *constraint = format!("{key}{operator}{}", machine.name).into();
                }
                None if operator == "==" => obstacles
                    .push(format!("it must run on {}, which has not joined this swarm", hostname(node))),
                _ => {}
            }
        });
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
        for target in
            snapshot::attachments(&self.source["Spec"]).iter().map(|attachment| &attachment["Target"])
        {
            let Some(network) = docker.networks.get(text(target)).filter(|it| it["Driver"] == "overlay")
            else {
                continue;
            };
            let is_attached = |other: &&Value| {
                snapshot::attachments(&other["Spec"]).iter().any(|it| it["Target"] == *target)
            };
            let sharing = Vec::from_iter(BTreeSet::from_iter(others.clone().filter(is_attached).map(unit)));
            if !sharing.is_empty() {
                self.notes.push(format!(
                    "on network {}, it reaches {} only when both have moved",
                    text(&network["Name"]),
                    sharing.join(", ")
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests;
