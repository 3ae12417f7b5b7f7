//! Decides what becomes of each of Docker's services, and which ones move together. It is pure.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::STACK_LABEL;
use serde_json::Value;

pub use super::docker_service::is_stopped as is_imported;
use super::machines::{Machine, Machines, hostname};
use super::snapshot::{self, Snapshot};
use super::{docker_service, each_mut, items, text};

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
    /// The volumes on the disks of nodes, by name.
    pub volumes: BTreeMap<String, BTreeSet<Machine>>,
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

pub fn plan(docker: &Snapshot, ours: &Snapshot, machines: &Machines) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for source in &docker.services {
        let planned = service(docker, ours, machines, source);
        let is_tied = |other: &Planned| {
            other.unit == planned.unit || other.volumes.keys().any(|name| planned.volumes.contains_key(name))
        };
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

fn service(docker: &Snapshot, ours: &Snapshot, machines: &Machines, source: &Value) -> Planned {
    let name = snapshot::name(source);
    let mut planned = Planned {
        name: name.into(),
        unit: unit(source).into(),
        fate: Fate::Moves,
        source: source.clone(),
        spec: portable_spec(docker, source),
        running: docker.tasks_of(source).filter(|task| snapshot::is_running(task)).count(),
        volumes: BTreeMap::new(),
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
            planned.find_volumes(docker, machines);
            planned.note_shared_networks(docker);
        }
    }
    planned
}

/// A volume that tasks have on several nodes stays a separate one on each, as in Docker.
fn place_volumes(step: &mut Step) {
    let all = copies(step);
    for planned in step.iter_mut().filter(|planned| planned.spec["Mode"]["Global"].is_null()) {
        let names = BTreeSet::from_iter(
            items(&planned.spec["TaskTemplate"]["ContainerSpec"]["Mounts"])
                .iter()
                .map(|it| text(&it["Source"])),
        );
        let plain = planned.volumes.keys().filter(|name| names.contains(name.as_str()));
        let (single, spread): (Vec<_>, Vec<_>) = plain.cloned().partition(|name| all[name].len() == 1);
        planned.notes.extend(
            spread.iter().map(|name| format!("each node keeps its own {name}, and a task may start on any")),
        );
        planned.placed = single;
    }
}

/// The volumes of a step, by name.
pub(super) fn copies(step: &[Planned]) -> BTreeMap<String, BTreeSet<Machine>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, machines) in step.iter().flat_map(|planned| &planned.volumes) {
        all.entry(name.clone()).or_default().extend(machines.iter().cloned());
    }
    all
}

impl Planned {
    fn translate_constraints(&mut self, docker: &Snapshot, machines: &Machines) {
        let Self { spec, notes, obstacles, .. } = self;
        each_mut(spec, "/TaskTemplate/Placement/Constraints", |constraint| {
            let operator = if text(constraint).contains("==") { "==" } else { "!=" };
            let Some((key, value)) = text(constraint).split_once(operator) else { return };
            let (key, value) = (key.trim().to_ascii_lowercase(), value.trim());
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

    fn find_volumes(&mut self, docker: &Snapshot, machines: &Machines) {
        let tasks = last_tasks(docker, &self.source);
        for mount in items(&self.spec["TaskTemplate"]["ContainerSpec"]["Mounts"]) {
            let (source, driver) = (text(&mount["Source"]), &mount["VolumeOptions"]["DriverConfig"]);
            let is_remote =
                !["", "local"].contains(&text(&driver["Name"])) || driver["Options"]["device"].is_string();
            match text(&mount["Type"]) {
                "bind" if source.ends_with("/docker.sock") || source.starts_with("/var/lib/docker") => {
                    self.notes.push(format!("{source} stays Docker's until Docker is removed from the node"));
                }
                "volume" if source.is_empty() => {
                    self.notes.push(format!("the unnamed volume at {} starts empty", text(&mount["Target"])));
                }
                "volume" if !is_remote && tasks.is_empty() => {
                    self.notes
                        .push(format!("volume {source} is not copied, since no task shows where it is"));
                }
                "volume" if !is_remote => {
                    for task in &tasks {
                        match locate(docker, machines, &self.name, source, task) {
                            Ok((name, machine)) => {
                                _ = self.volumes.entry(name).or_default().insert(machine.clone());
                            }
                            Err(obstacle) => self.obstacles.push(obstacle),
                        }
                    }
                }
                _ => {}
            }
        }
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

/// For each slot, the task that runs, or else the last one that had a container.
fn last_tasks<'a>(docker: &'a Snapshot, source: &'a Value) -> Vec<&'a Value> {
    let had_container = |task: &&Value| !text(&task["Status"]["ContainerStatus"]["ContainerID"]).is_empty();
    let mut tasks = Vec::from_iter(docker.tasks_of(source).filter(had_container));
    tasks.sort_by_key(|task| (snapshot::is_running(task), text(&task["CreatedAt"])));
    Vec::from_iter(BTreeMap::from_iter(tasks.into_iter().map(|task| (slot(task), task))).into_values())
}

/// A task of a global service has its node's id as its slot.
fn slot(task: &Value) -> String {
    task["Slot"].as_u64().map_or_else(|| text(&task["NodeID"]).into(), |number| number.to_string())
}

/// Returns the name of the task's volume, and its machine. The error is an obstacle.
fn locate<'a>(
    docker: &Snapshot,
    machines: &'a Machines,
    service: &str,
    source: &str,
    task: &Value,
) -> Result<(String, &'a Machine), String> {
    let host =
        docker.nodes.iter().find(|node| node["ID"] == task["NodeID"]).map_or("a removed node", hostname);
    let machine = machines.get(text(&task["NodeID"]));
    let machine =
        machine.ok_or_else(|| format!("volume {source} is on {host}, which has not joined this swarm"))?;
    let mut name = source.replace(' ', "").replace("{{.Service.Name}}", service);
    if let Some(slot) = task["Slot"].as_u64() {
        name = name.replace("{{.Task.Slot}}", &slot.to_string());
    }
    if host == machine.name {
        name = name.replace("{{.Node.Hostname}}", host);
    }
    if name.contains("{{") {
        Err(format!("the name of volume {source} would be another one in this swarm"))
    } else {
        Ok((name, machine))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Docker has the nodes `a`, `b` and `c`, and this swarm the first two. Each service has one task on each of its nodes.
    fn plan_of(services: &[(&str, &str, &str)]) -> Vec<Step> {
        let node = |prefix: &str, name: &str| {
            let status = json!({ "State": "ready", "Addr": name });
            json!({ "ID": format!("{prefix}{name}"), "Description": { "Hostname": name }, "Status": status })
        };
        let mut docker =
            Snapshot { nodes: ["a", "b", "c"].map(|name| node("", name)).into(), ..Snapshot::default() };
        let ours =
            Snapshot { nodes: ["a", "b"].map(|name| node("new-", name)).into(), ..Snapshot::default() };
        for (name, volume, nodes) in services {
            let task = json!({
                "ContainerSpec": { "Mounts": [{ "Type": "volume", "Source": volume }] },
                "Placement": { "Constraints": ["node.id != b"] },
            });
            docker.services.push(json!({ "ID": name, "Spec": { "Name": name, "TaskTemplate": task } }));
            docker.tasks.extend((1..).zip(nodes.chars()).map(|(slot, node)| {
                json!({ "ServiceID": name, "Slot": slot, "NodeID": node, "Status": { "ContainerStatus": { "ContainerID": "1" } } })
            }));
        }
        plan(&docker, &ours, &super::super::machines::pair(&docker, &ours, &[]).unwrap())
    }

    fn places(planned: &Planned) -> Vec<String> {
        let copies = planned
            .volumes
            .iter()
            .flat_map(|(name, machines)| machines.iter().map(move |it| format!("{name}@{}", it.name)));
        copies.collect()
    }

    #[test]
    fn services_that_share_a_volume_move_together_and_stay_with_it() {
        let steps = plan_of(&[("backup", "data", "a"), ("cache", "tmp", "ab"), ("db", "data", "a")]);

        let [cache, both] = &steps[..] else { panic!("expected two steps") };
        assert_eq!((places(&cache[0]), &cache[0].placed), (vec!["tmp@a".into(), "tmp@b".into()], &vec![]));
        assert!(both.len() == 2 && both.iter().all(|planned| planned.placed == ["data"]));
        assert_eq!(both[0].spec["TaskTemplate"]["Placement"]["Constraints"][0], "node.id!=new-b");
    }

    #[test]
    fn each_replica_has_its_own_volume() {
        assert_eq!(places(&plan_of(&[("db", "db-{{ .Task.Slot }}", "ba")])[0][0]), ["db-1@b", "db-2@a"]);
    }

    #[test]
    fn data_that_would_be_left_behind_are_an_obstacle() {
        for (volume, node, obstacle) in
            [("data", "c", "is on c, which has not joined"), ("{{.Node.ID}}", "a", "would be another one")]
        {
            assert!(plan_of(&[("db", volume, node)])[0][0].obstacles[0].contains(obstacle));
        }
    }
}
