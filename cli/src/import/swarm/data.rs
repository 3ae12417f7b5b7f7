//! The data of one of Docker's services: where it is, and how it gets into this swarm. It is pure.
//!
//! Invariant: data that a task uses is copied or keeps its node. If the import cannot see it, that is an
//! obstacle.

mod search;

use std::collections::{BTreeMap, BTreeSet};

use proto::model::SlotMount;

use super::docker_service::WayBack;
use super::mounts;
use crate::import::api::mount::Mount;
use crate::import::api::service::ServiceSpec;
use crate::import::machine::Machine;
use crate::import::placement::{Placed, Placement};
use crate::import::volumes::Transfer;
pub use search::find;

#[derive(Default)]
pub struct Data {
    pub named: BTreeSet<Transfer>,
    pub unnamed: Vec<Unnamed>,
    /// The writable host paths of its slots, with their machines.
    pub host_paths: Vec<(SlotMount, Machine)>,
    /// The unnamed volumes that Docker would delete with the service's tasks, including those of earlier
    /// tasks.
    pub endangered: BTreeMap<Machine, Endangered>,
    /// The ids of all containers whose mounts are known.
    pub seen_containers: BTreeSet<String>,
}

pub struct Unnamed {
    /// The slot is that in this swarm.
    pub mount: SlotMount,
    pub transfer: Transfer,
}

#[derive(Default)]
pub struct Endangered {
    pub volumes: BTreeSet<String>,
    /// The id of an image that the machine has.
    pub image: String,
}

impl Data {
    pub fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        self.named.iter().chain(self.unnamed.iter().map(|unnamed| &unnamed.transfer))
    }

    pub fn shares_a_volume(&self, other: &Self) -> bool {
        self.named.iter().any(|own| other.named.iter().any(|theirs| own.name == theirs.name))
    }

    /// The lines for the report.
    pub fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Transfer { machine, name, .. } in &self.named {
            lines.push(format!("volume {name} is copied on {}", machine.name));
        }
        for Unnamed { mount, transfer } in &self.unnamed {
            let Transfer { machine, name, .. } = transfer;
            lines.push(format!(
                "the unnamed volume at {} is copied on {}, to {name}",
                mount.path, machine.name
            ));
        }
        for (mount, machine) in &self.host_paths {
            lines.push(format!(
                "task {} stays on {}, since it writes to {}",
                mount.slot.0, machine.name, mount.path
            ));
        }

        if !self.unnamed.is_empty() && !self.has_one_task_with_unnamed() {
            lines.push("after --undo, its tasks get new unnamed volumes, as after any restart; Docker keeps the old ones".into());
        }
        lines
    }

    /// The placements of its unnamed volumes and host paths. A global service needs none.
    pub fn placements(&self, spec: &ServiceSpec) -> Vec<Placement> {
        if spec.is_global() {
            return Vec::new();
        }

        let mut placements = Vec::new();
        for Unnamed { mount, transfer } in &self.unnamed {
            let data = if is_of_stack(spec) {
                Placed::Unnamed(mount.clone())
            } else {
                Placed::Named(transfer.name.clone())
            };
            placements.push(Placement { data, machine: transfer.machine.clone() });
        }
        for (mount, machine) in &self.host_paths {
            placements.push(Placement { data: Placed::HostPath(mount.clone()), machine: machine.clone() });
        }
        placements
    }

    pub fn way_back(&self, spec: &ServiceSpec) -> WayBack {
        let mut way_back = WayBack::default();

        let of_paths = self.host_paths.iter().map(|(_, machine)| machine);
        let machines = BTreeSet::from_iter(self.transfers().map(|it| &it.machine).chain(of_paths));
        if let [machine] = Vec::from_iter(machines)[..]
            && !spec.is_global()
        {
            way_back.node.clone_from(&machine.docker_node);
        }

        if self.has_one_task_with_unnamed() && spec.replicas() <= 1 {
            let by_path =
                self.unnamed.iter().map(|it| (it.mount.path.clone(), it.transfer.docker_name.clone()));
            way_back.unnamed = by_path.collect();
        }
        way_back
    }

    /// A service without a stack mounts the copies by name.
    pub fn mount_unnamed(&self, spec: &mut ServiceSpec) {
        if self.unnamed.is_empty() || is_of_stack(spec) {
            return;
        }

        let mut all = spec.mounts().to_vec();
        for path in BTreeSet::from_iter(self.unnamed.iter().map(|unnamed| &unnamed.mount.path)) {
            let declared = all.extract_if(.., |mount| mount.has_target(path)).next();
            let mut mount = declared.unwrap_or_else(|| Mount::volume("", path));

            mount.source = name_without_stack(spec, path);
            all.push(mount);
        }
        spec.task.container.mounts = all;
    }

    fn has_one_task_with_unnamed(&self) -> bool {
        let tasks = self.unnamed.iter().map(|unnamed| (unnamed.mount.slot.0, &unnamed.transfer.machine));
        BTreeSet::from_iter(tasks).len() == 1
    }
}

/// The name under which the task of a slot finds the copy of its unnamed volume.
pub(super) fn name_of_copy(spec: &ServiceSpec, mount: &SlotMount) -> String {
    if is_of_stack(spec) {
        mount.volume_name().to_string()
    } else {
        mounts::expand(&name_without_stack(spec, &mount.path), "", Some(mount.slot.0), None)
    }
}

fn name_without_stack(spec: &ServiceSpec, path: &str) -> String {
    let service = &spec.name;
    let path = path.replace(|c: char| !c.is_ascii_alphanumeric() && !"._".contains(c), "-");
    if spec.is_global() { format!("{service}{path}") } else { format!("{service}{path}-{}", mounts::SLOT) }
}

fn is_of_stack(spec: &ServiceSpec) -> bool {
    spec.task.container.stack().is_some()
}
