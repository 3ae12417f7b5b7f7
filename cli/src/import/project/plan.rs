//! Decides what becomes of a project's containers and data. It is pure.
//!
//! Invariant: each volume and writable path of a container reaches the task that replaces it, or the project
//! cannot move.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use docker_json::answer::container::MountPoint;
use docker_json::answer::volume::Volume;
use proto::model::{ContainerSpec, Mode, Mount, MountType, Slot, SlotMount};

use super::container::{Container, PROJECT_LABEL, Saved};
use crate::import::machine::Machine;
use crate::import::placement::Placed;
use crate::import::volumes::{self, Transfer};
use crate::import::{host_paths, is_generated};

/// The inputs of the plan.
pub struct View<'a> {
    pub project: &'a str,
    pub machine: &'a Machine,
    pub services: &'a [Service],
    /// The project's folders, which the deploy itself places on this machine.
    pub folders: &'a [PathBuf],
    /// Those of the project, and all others that run.
    pub containers: &'a [Container],
    /// All of Docker's, by name.
    pub volumes: &'a BTreeMap<String, Volume>,
    /// Resolves the symbolic links in a path. Returns `None` if it does not exist.
    pub real_path: &'a dyn Fn(&str) -> Option<PathBuf>,
}

pub struct Service {
    /// Its name in the project.
    pub key: String,
    /// Its name in the swarm.
    pub name: String,
    pub mode: Mode,
    pub container: ContainerSpec,
    /// The length of its longest chain of dependencies.
    pub depth: usize,
}

#[derive(Default)]
pub struct Plan {
    /// In the order of their depths.
    pub containers: Vec<Saved>,
    pub transfers: BTreeSet<Transfer>,
    /// The volumes and paths that the managers must place on this machine.
    pub placed: Vec<Placed>,
    /// Volumes on a device or with a plugin, which the project does not say how to create.
    pub external: BTreeSet<String>,
    pub notes: Vec<String>,
    pub obstacles: Vec<String>,
}

impl Service {
    fn replicas(&self) -> u64 {
        self.mode.replicas().unwrap_or(1)
    }

    fn slot_mount(&self, slot: u64, path: &str) -> SlotMount {
        SlotMount { service: self.name.clone(), slot: Slot(slot), path: path.into() }
    }
}

impl View<'_> {
    /// Returns the containers of a service, in the order of their slots.
    pub fn containers_of(&self, key: &str) -> Vec<&Container> {
        let mut own =
            Vec::from_iter(self.containers.iter().filter(|it| it.service_in(self.project) == Some(key)));
        own.sort_by_key(|container| container.number());
        own
    }

    /// A path that this user cannot resolve is compared as it is written.
    fn is_same_path(&self, one: &str, other: &str) -> bool {
        let resolve = |path: &str| (self.real_path)(path).unwrap_or_else(|| path.into());
        resolve(one) == resolve(other)
    }

    fn has_service_of(&self, container: &Container) -> bool {
        let key = container.service_in(self.project);
        self.services.iter().any(|service| Some(service.key.as_str()) == key)
    }
}

pub fn plan(view: &View<'_>) -> Plan {
    let mut plan = Plan::default();
    for service in view.services {
        plan.add_service(view, service);
    }
    plan.containers.sort_by_key(|container| container.depth);

    plan.add_unmounted_volumes(view);
    plan.check_other_containers(view);
    if plan.containers.is_empty() && plan.transfers.is_empty() {
        let project = view.project;
        plan.refuse(format!("Docker has no containers and no volumes of a project {project}: pass the name that \"docker compose ls -a\" shows"));
    }
    plan
}

impl Plan {
    fn add_service(&mut self, view: &View<'_>, service: &Service) {
        let containers = view.containers_of(&service.key);
        for mount in &service.container.mounts {
            if mount.kind == MountType::Volume && !mount.source.is_empty() {
                self.add_named(view, mount);
            }
            if let Some(path) = mount.host_path() {
                self.keep_with_path(view, service, path);
            }
        }

        for (number, container) in (1..).zip(&containers) {
            self.containers.push(container.save(service.depth));
            let slot = if service.mode.is_global() { 0 } else { number };
            for mount in container.mounts() {
                self.add_mount(view, service, container, slot, mount);
            }
        }
        self.note_differences(service, &containers);
    }

    fn add_named(&mut self, view: &View<'_>, mount: &Mount) {
        let name = &mount.source;
        let Some(volume) = view.volumes.get(name) else {
            if mount.is_on_disk_of_node() && SlotMount::of_volume(name, &mount.target).is_none() {
                self.note(format!("Docker has no volume {name}"));
            }
            return;
        };

        match (volumes::is_directory(volume), mount.is_on_disk_of_node()) {
            (true, true) => self.copy_named(view, name),
            (false, false) => self.note(format!("volume {name} is on other storage, and needs no copy")),
            (false, true) => _ = self.external.insert(name.clone()),
            (true, false) => self.refuse(format!(
                "Docker's volume {name} lacks the driver options that the project has: remove them from the project"
            )),
        }
    }

    /// On another node, the path would be missing or have other files. That holds for a read-only one too.
    fn keep_with_path(&mut self, view: &View<'_>, service: &Service, path: &str) {
        if service.mode.is_global() || host_paths::is_of_the_system(path) || (view.real_path)(path).is_none()
        {
            return;
        }
        self.note(format!("{path} is used in place"));

        if !view.folders.iter().any(|folder| Path::new(path).starts_with(folder)) {
            let slots = 1..=service.replicas();
            self.placed.extend(slots.map(|slot| Placed::HostPath(service.slot_mount(slot, path))));
        }
    }

    /// Compares one real mount of a container with the project.
    fn add_mount(
        &mut self,
        view: &View<'_>,
        service: &Service,
        container: &Container,
        slot: u64,
        real: &MountPoint,
    ) {
        let path = &real.destination;
        let mounts = &service.container.mounts;
        let declared = mounts.iter().find(|mount| Path::new(&mount.target) == Path::new(path));
        let unnamed = match declared {
            Some(mount) if mount.kind != MountType::Volume => None,
            // With `volumes_from`, an unnamed volume is mounted by the name that it has in its slot.
            Some(mount) if !mount.source.is_empty() => SlotMount::of_volume(&mount.source, path),
            _ => Some(service.slot_mount(slot, path)),
        };

        let source = if real.name.is_empty() { &real.source } else { &real.name };
        if let Some(mount) = unnamed
            && real.kind == "volume"
            && is_generated(source)
        {
            return self.copy_unnamed(view, container, mount, source);
        }

        let is_as_declared = match real.kind.as_str() {
            "volume" => declared.is_some_and(|mount| mount.source == *source),
            // Compose also mounts secrets and configs, but read-only.
            "bind" if real.is_writable => {
                declared.is_some_and(|mount| view.is_same_path(&mount.source, source))
            }
            _ => true,
        };

        if !is_as_declared {
            self.refuse(format!(
                "{} mounts {source} at {path}, but the project does not: use the directory, files and variables with which Compose started it",
                container.name()
            ));
        }
    }

    fn copy_named(&mut self, view: &View<'_>, name: &str) {
        let transfer =
            Transfer { machine: view.machine.clone(), docker_name: name.into(), name: name.into() };
        if self.transfers.insert(transfer) {
            self.placed.push(Placed::Named(name.into()));
            self.note(format!("volume {name} is copied"));
        }
    }

    fn copy_unnamed(&mut self, view: &View<'_>, container: &Container, mount: SlotMount, docker_name: &str) {
        let subject = format!("the unnamed volume of {} at {}", container.name(), mount.path);
        let name = mount.volume_name().to_string();
        if let Some(other) = self.transfers.iter().find(|it| it.docker_name == docker_name || it.name == name)
        {
            if other.docker_name == docker_name && other.name == name {
                return;
            }
            return self.refuse(format!(
                "{subject} is shared, which a stack cannot do: mount it as an external volume with the name {docker_name}"
            ));
        }
        self.note(format!("{subject} is copied"));

        self.transfers.insert(Transfer {
            machine: view.machine.clone(),
            docker_name: docker_name.into(),
            name,
        });
        if mount.slot != Slot(0) {
            self.placed.push(Placed::Unnamed(mount));
        }
    }

    /// They belong to services of other profiles, which a later deploy may start.
    fn add_unmounted_volumes(&mut self, view: &View<'_>) {
        for (name, volume) in view.volumes {
            let owner = volume.labels.as_ref().and_then(|labels| labels.get(PROJECT_LABEL));
            let is_own = owner.is_some_and(|owner| owner == view.project) && !is_generated(name);
            if is_own && volumes::is_directory(volume) {
                self.copy_named(view, name);
            }
        }
    }

    fn check_other_containers(&mut self, view: &View<'_>) {
        for container in view.containers.iter().filter(|it| !view.has_service_of(it)) {
            let name = container.name();
            let written = self.transfers.iter().find(|it| container.writes_to_volume(&it.docker_name));

            if container.label(PROJECT_LABEL) == view.project && container.is_running() {
                self.refuse(format!(
                    "{name} runs, but is no service of these files: add its --profile, or stop it"
                ));
            } else if let Some(Transfer { docker_name, .. }) = written {
                self.refuse(format!("{name} writes to volume {docker_name} too: stop it first"));
            } else if container.service_in(view.project).is_some() {
                self.note(format!("{name} is no service of these files, and stays in Docker"));
            }
        }
    }

    /// The stack follows the files, even where Compose was started with something else.
    fn note_differences(&mut self, service: &Service, containers: &[&Container]) {
        let key = &service.key;
        let Some(first) = containers.first() else { return };

        let replicas = service.replicas();
        if containers.len() as u64 > replicas {
            self.note(format!(
                "{key} has {} containers, but gets the project's {replicas}",
                containers.len()
            ));
        }
        if replicas > 0 && !containers.iter().any(|container| container.is_running()) {
            self.note(format!("{key} does not run in Docker, but starts in this swarm"));
        }

        // The values may be passwords.
        let changed = service.container.env.iter().filter(|entry| !first.env().contains(entry));
        let changed = Vec::from_iter(changed.filter_map(|entry| Some(entry.split_once('=')?.0)));
        if !changed.is_empty() {
            self.note(format!("{key} gets other values than it has in Docker for {}", changed.join(", ")));
        }
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    fn refuse(&mut self, obstacle: String) {
        if !self.obstacles.contains(&obstacle) {
            self.obstacles.push(obstacle);
        }
    }
}

#[cfg(test)]
mod tests;
