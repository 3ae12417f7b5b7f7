//! Finds the data of a service, from its tasks and from what the machines have.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{Slot, SlotMount};

use super::{Data, Unnamed, name_of_copy};
use crate::import::api::node::Node;
use crate::import::api::service::{Service, ServiceSpec};
use crate::import::api::task::Task;
use crate::import::host_paths;
use crate::import::machine::Machine;
use crate::import::swarm::disks::Disks;
use crate::import::swarm::machines::Machines;
use crate::import::swarm::mounts::{self, Storage};
use crate::import::swarm::snapshot::Snapshot;
use crate::import::volumes::Transfer;

#[derive(Default)]
pub struct Found {
    pub data: Data,
    pub notes: Vec<String>,
    pub obstacles: Vec<String>,
}

struct Search<'a> {
    docker: &'a Snapshot,
    machines: &'a Machines,
    disks: &'a Disks,
    source: &'a Service,
    spec: &'a ServiceSpec,
    last_tasks: Vec<LastTask<'a>>,
    found: Found,
}

/// The task of a slot that runs, or else the last one that had a container.
#[derive(Clone, Copy)]
struct LastTask<'a> {
    task: &'a Task,
    /// Its slot in this swarm, which is 0 for a global service.
    slot: u64,
}

/// `source` is the service as Docker has it, and `spec` its spec for this swarm.
pub fn find(
    docker: &Snapshot,
    machines: &Machines,
    disks: &Disks,
    source: &Service,
    spec: &ServiceSpec,
) -> Found {
    let last_tasks = last_tasks(docker, source);
    let mut search = Search { docker, machines, disks, source, spec, last_tasks, found: Found::default() };

    for mount in spec.mounts() {
        let path = &mount.source;
        if mount.is_bind() && (path.ends_with("/docker.sock") || path.starts_with("/var/lib/docker")) {
            search.note(format!("{path} stays Docker's until Docker is removed from the node"));
        }

        match mounts::storage(mount) {
            Storage::Named(template) => {
                search.find_named_of_tasks(template);
                search.find_named_on_disks(template);
            }
            Storage::HostPath(template) => search.find_host_path(template),
            Storage::Unnamed | Storage::Elsewhere => {}
        }
    }

    search.find_endangered();
    search.find_unnamed();
    search.found
}

impl<'a> Search<'a> {
    fn find_named_of_tasks(&mut self, template: &str) {
        for LastTask { task, slot } in self.last_tasks.clone() {
            let Some(machine) = self.machine_with(&format!("volume {template}"), task) else { continue };

            let name = self.expand(template, task.slot, machine);
            if name.contains("{{") {
                self.refuse(format!("the name of volume {template} would be another one in this swarm"));
            } else if slot != 0 && name != self.expand(template, Some(slot), machine) {
                let highest = self.last_tasks.iter().filter_map(|last| last.task.slot).max();
                self.refuse(format!(
                    "no task would mount volume {name}, since the slots have gaps: scale it to {} in Docker first",
                    highest.unwrap_or(slot)
                ));
            } else {
                self.copy_named(name, machine);
            }
        }
    }

    /// Finds the volumes that no task shows, since the service or a slot was scaled away.
    fn find_named_on_disks(&mut self, template: &str) {
        let shown = BTreeSet::from_iter(self.found.data.named.iter().map(|transfer| transfer.name.clone()));
        let mut is_found = false;
        for machine in self.machines.values() {
            let pattern = self.expand(template, None, machine);
            let volumes = self.disks.of_node(&machine.docker_node).into_iter().flat_map(|disk| &disk.volumes);
            for name in volumes.filter(|name| mounts::matches(&pattern, name) && !shown.contains(*name)) {
                self.copy_named(name.clone(), machine);
                is_found = true;
            }
        }
        if is_found || !self.last_tasks.is_empty() {
            return;
        }

        let is_unseen = |node: &&Node| node.is_ready() && self.disks.of_node(&node.id).is_none();
        match self.docker.nodes.iter().find(is_unseen) {
            Some(node) => self.refuse(format!("volume {template} may be on {}", self.why_unseen(Some(node)))),
            None => self.note(format!("no node has volume {template}, so it starts empty")),
        }
    }

    fn find_host_path(&mut self, template: &str) {
        if self.spec.is_global() || host_paths::is_of_the_system(template) {
            return;
        }
        if self.last_tasks.is_empty() {
            self.note(format!(
                "no task shows which node has its {template}: add a constraint before it runs"
            ));
        }

        for LastTask { task, slot } in self.last_tasks.clone() {
            let Some(machine) = self.machine_with(template, task) else { continue };

            let path = self.expand(template, task.slot, machine);
            if path.contains("{{") || path != self.expand(template, Some(slot), machine) {
                self.refuse(format!("the path {template} would be another one in this swarm"));
                continue;
            }

            let disk = self.disks.of_node(&machine.docker_node);
            if !disk.is_some_and(|disk| disk.dataless_paths.contains(&path)) {
                let mount = self.slot_mount(slot, &path);
                self.found.data.host_paths.push((mount, machine.clone()));
            }
        }
    }

    /// Earlier tasks count too: their volumes may have what a restart has left behind.
    fn find_endangered(&mut self) {
        for task in self.docker.tasks_of(self.source) {
            self.found.data.seen_containers.extend(task.container_id().map(String::from));

            let Some(machine) = self.machines.get(&task.node_id) else { continue };
            let Some(container) = self.disks.container(task) else { continue };
            let volumes =
                container.generated.iter().filter(|(path, _)| mounts::is_unnamed_at(self.spec, path));
            let volumes = Vec::from_iter(volumes.map(|(_, volume)| volume.clone()));

            if !volumes.is_empty() && self.takes_tasks(task) {
                let endangered = self.found.data.endangered.entry(machine.clone()).or_default();
                endangered.volumes.extend(volumes);
                endangered.image.clone_from(&container.image);
            }
        }
    }

    fn find_unnamed(&mut self) {
        for LastTask { task, slot } in self.last_tasks.clone() {
            let Some(container) = self.disks.container(task) else {
                self.judge_unseen(task);
                continue;
            };
            let Some(machine) = self.machines.get(&task.node_id) else { continue };

            for (path, volume) in
                container.generated.iter().filter(|(path, _)| mounts::is_unnamed_at(self.spec, path))
            {
                if !self.takes_tasks(task) {
                    self.refuse(format!(
                        "the import cannot protect its unnamed volume at {path} on {}: make that node active in Docker",
                        machine.name
                    ));
                }

                let mount = self.slot_mount(slot, path);
                let name = name_of_copy(self.spec, &mount);
                let transfer = Transfer { machine: machine.clone(), docker_name: volume.clone(), name };
                self.found.data.unnamed.push(Unnamed { mount, transfer });
            }
        }
    }

    /// A running task whose container cannot be read may stop only if it surely has no unnamed volume.
    fn judge_unseen(&mut self, task: &Task) {
        let of_image = self.disks.image_volumes.get(&task.spec.container.image);
        let image_has_none =
            of_image.is_some_and(|paths| !paths.iter().any(|path| mounts::is_unnamed_at(self.spec, path)));
        let spec_has_none = self.spec.mounts().iter().all(|it| mounts::storage(it) != Storage::Unnamed);

        if task.is_running() && !(image_has_none && spec_has_none) {
            let place = self.why_unseen(self.docker.node(&task.node_id));
            self.refuse(format!("stopping it may delete unnamed volumes on {place}"));
        }
    }

    /// Returns the machine of a task that has `data` there. Without one, the service cannot move.
    fn machine_with(&mut self, data: &str, task: &Task) -> Option<&'a Machine> {
        let machine = self.machines.get(&task.node_id);
        if machine.is_none() {
            self.refuse(format!("{data} is on {}", self.why_unseen(self.docker.node(&task.node_id))));
        }
        machine
    }

    /// Names one of Docker's nodes, and says why the import knows nothing about its disk.
    fn why_unseen(&self, node: Option<&Node>) -> String {
        let host = node.map_or("a removed node", Node::hostname);
        match node.and_then(|node| self.disks.of_nodes.get(&node.id)) {
            None => format!("{host}, which has not joined this swarm"),
            Some(Err(cause)) => format!("{host}: {cause}"),
            Some(Ok(_)) => {
                format!("{host}, where its container is not in Docker's directory: see --docker-root")
            }
        }
    }

    /// Returns whether a keeper can start beside the task.
    fn takes_tasks(&self, task: &Task) -> bool {
        let node = self.docker.node(&task.node_id);
        node.is_some_and(|node| node.is_active() && node.is_ready())
    }

    /// The host name is filled in only if it is the same in both swarms.
    fn expand(&self, template: &str, slot: Option<u64>, machine: &Machine) -> String {
        let node = self.docker.node(&machine.docker_node);
        let host = node.map(Node::hostname).filter(|host| *host == machine.name);
        mounts::expand(template, self.source.name(), slot, host)
    }

    fn slot_mount(&self, slot: u64, path: &str) -> SlotMount {
        SlotMount { service: self.source.name().into(), slot: Slot(slot), path: path.into() }
    }

    fn copy_named(&mut self, name: String, machine: &Machine) {
        self.found.data.named.insert(Transfer { machine: machine.clone(), docker_name: name.clone(), name });
    }

    fn note(&mut self, note: String) {
        self.found.notes.push(note);
    }

    fn refuse(&mut self, obstacle: String) {
        if !self.found.obstacles.contains(&obstacle) {
            self.found.obstacles.push(obstacle);
        }
    }
}

/// Scaling down leaves gaps in Docker's slots. A new service has none, so the tasks of the highest slots fill
/// them.
fn last_tasks<'a>(docker: &'a Snapshot, source: &'a Service) -> Vec<LastTask<'a>> {
    let mut all = Vec::from_iter(docker.tasks_of(source).filter(|task| task.container_id().is_some()));
    all.sort_by_key(|task| (task.is_running(), &task.created_at));

    if source.spec.is_global() {
        let by_node = BTreeMap::from_iter(all.into_iter().map(|task| (&task.node_id, task)));
        return by_node.into_values().map(|task| LastTask { task, slot: 0 }).collect();
    }

    let by_slot = BTreeMap::from_iter(all.into_iter().map(|task| (task.slot.unwrap_or(1), task)));
    let replicas = source.spec.replicas();
    let mut gaps = (1..=replicas).filter(|slot| !by_slot.contains_key(slot));

    let mut last = Vec::new();
    for (&slot, &task) in &by_slot {
        let slot = if slot > replicas { gaps.next().unwrap_or(slot) } else { slot };
        last.push(LastTask { task, slot });
    }
    last
}
