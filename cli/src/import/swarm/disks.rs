//! Observes what Docker's API tells no manager: the volumes of each machine, and the real mounts of the
//! tasks' containers.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use futures_util::future::join_all;

use super::machines::Machines;
use super::mounts;
use super::snapshot::Snapshot;
use crate::import::api::engine::{Image, Stored};
use crate::import::api::mount::Mount;
use crate::import::api::task::Task;
use crate::import::helper::{self, Helper};
use crate::import::machine::Machine;
use crate::import::{Import, find, host_paths, is_generated};

/// The number of containers whose settings fit into the output of one command.
const CONTAINERS_PER_READ: usize = 32;
/// The container of an old task may be gone.
const READ_CONTAINERS: &str = r#"for id; do cat "/containers/$id/config.v2.json" 2>/dev/null || true; done"#;

#[derive(Default)]
pub struct Disks {
    /// By the id of Docker's node. The error says why the machine could not be read.
    pub of_nodes: BTreeMap<String, Result<Disk, String>>,
    /// The paths of the volumes that an image declares. It has the images of Docker's manager that tasks on
    /// other machines run.
    pub image_volumes: BTreeMap<String, Vec<String>>,
}

#[derive(Default)]
pub struct Disk {
    pub volumes: BTreeSet<String>,
    /// By id.
    pub containers: BTreeMap<String, Container>,
    /// The mounted host paths that hold no data of this machine.
    pub dataless_paths: BTreeSet<String>,
}

pub struct Container {
    /// The id of its image.
    pub image: String,
    /// The volumes with a generated name, by their paths in the container.
    pub generated: BTreeMap<String, String>,
}

impl Disks {
    pub async fn observe(import: &Import, docker: &Snapshot, machines: &Machines) -> Result<Self> {
        if !machines.is_empty() {
            helper::ensure_image(import).await?;
        }
        let read = async |machine: &Machine| {
            let disk = Box::pin(Disk::observe(import, docker, machine)).await;
            (machine.docker_node.clone(), disk.map_err(|error| format!("{error:#}")))
        };
        let of_nodes = BTreeMap::from_iter(join_all(machines.values().map(read)).await);
        let mut disks = Self { of_nodes, image_volumes: BTreeMap::new() };

        let unseen = docker.tasks.iter().filter(|task| task.is_running() && disks.container(task).is_none());
        for name in BTreeSet::from_iter(unseen.map(|task| task.spec.container.image.as_str())) {
            if let Some(image) = find::<Image>(&import.docker, &["images", name, "json"]).await? {
                disks.image_volumes.insert(name.into(), image.config.volumes.keys().cloned().collect());
            }
        }
        Ok(disks)
    }

    pub fn of_node(&self, id: &str) -> Option<&Disk> {
        self.of_nodes.get(id)?.as_ref().ok()
    }

    pub fn container(&self, task: &Task) -> Option<&Container> {
        self.of_node(&task.node_id)?.containers.get(task.container_id()?)
    }
}

impl Disk {
    async fn observe(import: &Import, docker: &Snapshot, machine: &Machine) -> Result<Self> {
        let here = Vec::from_iter(docker.tasks.iter().filter(|task| task.node_id == machine.docker_node));
        let paths = mounted_paths(docker, machine, &here);

        // The folders of containers have mounts of their own, which a helper must not hold.
        let mut mounts = vec![
            Mount::bind(&machine.docker_containers(), "/containers").read_only().non_recursive(),
            Mount::bind(&machine.docker_volumes(), "/volumes").read_only(),
        ];
        mounts.extend(host_paths::mounts(&paths));
        let helper = Helper::on(import, machine, mounts).await;
        let helper =
            helper.with_context(|| format!("cannot read {} (see --docker-root)", machine.docker_root))?;

        let volumes = String::from_utf8(helper.run("ls /volumes", &[]).await?)?;
        let ids = Vec::from_iter(here.iter().filter_map(|task| task.container_id()));
        let disk = Self {
            volumes: volumes.lines().map(String::from).collect(),
            containers: read_containers(&helper, &ids).await?,
            dataless_paths: host_paths::without_data(&helper, &paths).await?,
        };

        helper.stop(import).await?;
        Ok(disk)
    }
}

impl From<Stored> for Container {
    fn from(stored: Stored) -> Self {
        let volumes = stored.mount_points.into_iter().map(|(path, mount)| (path, mount.name));
        let generated = volumes.filter(|(_, name)| is_generated(name)).collect();
        Self { image: stored.image_id, generated }
    }
}

/// Only the paths of running tasks are sure to exist.
fn mounted_paths(docker: &Snapshot, machine: &Machine, here: &[&Task]) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for task in here.iter().filter(|task| task.is_running()) {
        let Some(service) = docker.services.iter().find(|service| service.id == task.service_id) else {
            continue;
        };

        let templates = mounts::host_paths(&task.spec.container.mounts);
        let expand = |path| mounts::expand(path, service.name(), task.slot, Some(&machine.name));
        paths.extend(templates.map(expand).filter(|path| !path.contains("{{")));
    }
    paths
}

async fn read_containers(helper: &Helper, ids: &[&str]) -> Result<BTreeMap<String, Container>> {
    let mut containers = BTreeMap::new();
    for ids in ids.chunks(CONTAINERS_PER_READ) {
        let output = helper.run(READ_CONTAINERS, ids).await?;
        for stored in serde_json::Deserializer::from_slice(&output).into_iter::<Stored>() {
            let stored = stored.context("cannot read the settings of Docker's containers")?;
            containers.insert(stored.id.clone(), stored.into());
        }
    }
    Ok(containers)
}
