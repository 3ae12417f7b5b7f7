//! Tells the managers which data this machine holds. See `docs/internals/volumes.md`.

mod docker;
mod inventory;
pub(crate) mod paths;
mod survey;
mod task_data;
mod writes;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use proto::model::{SlotMount, Task, Volume, VolumeName};

pub use self::task_data::MountedData;
use self::writes::Writes;
use crate::Error;
use crate::container::standalone::UserContainers;
use crate::image::Images;
use crate::name::random_id;
use crate::records;
use crate::services::Services;
use crate::volume::{Drivers, Volumes};

/// The file among the volumes with the identity of their disk. No name of a volume begins with a dot.
const IDENTITY: &str = ".disk";
const IDENTITY_DIGITS: usize = 32;

/// A handle; all clones share the same volumes.
#[derive(Clone)]
pub struct Disk {
    pub(crate) volumes: Volumes,
    /// `None` if the runtime has only tasks.
    pub(crate) containers: Option<UserContainers>,
    /// `None` if the runtime has no store of images.
    pub(crate) images: Option<Images>,
    pub(crate) services: Services,
    /// Opened for the first task with a blank mount.
    writes: Arc<OnceLock<Option<Arc<Writes>>>>,
}

impl Disk {
    pub(crate) fn new(
        volumes: Volumes,
        containers: Option<UserContainers>,
        images: Option<Images>,
        services: Services,
    ) -> Self {
        Self { volumes, containers, images, services, writes: Arc::default() }
    }

    /// The first call chooses the identity. It lies with the volumes, so it outlives the node's membership in a swarm.
    pub fn identity(&self) -> Result<String, Error> {
        let path = self.volumes.root().join(IDENTITY);
        match std::fs::read(&path) {
            Ok(known) if is_identity(known.trim_ascii()) => {
                return Ok(String::from_utf8_lossy(known.trim_ascii()).into_owned());
            }
            Ok(_) => tracing::warn!(
                file = %path.display(),
                "replacing the damaged identity of this disk; the volumes stay with this node, but need \
                 \"swarmctl volume place\" if the machine ever joins as a new one"
            ),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::io("read", &path)(error)),
        }

        let identity = random_id()[..IDENTITY_DIGITS].to_owned();
        records::write_atomically(&path, identity.as_bytes()).map_err(Error::io("write", &path))?;
        Ok(identity)
    }

    /// The plugins that can provide further volumes.
    pub async fn drivers(&self) -> Drivers {
        self.volumes.drivers().await
    }

    /// Returns a host path that the task would create empty, although the managers know that it has held data here, and their
    /// name for it. It may be a folder above the mount, such as a project's.
    pub async fn lost_path(&self, task: &Task) -> Option<(String, VolumeName)> {
        let service = &task.service_annotations;
        let stack = service.stack()?;
        let mounts = task.spec.container.mounts.iter();
        let created = mounts.filter(|mount| mount.bind.is_some_and(|bind| bind.create_source));

        let mut missing = BTreeMap::new();
        for path in Vec::from_iter(created.flat_map(|mount| Path::new(&mount.source).ancestors())) {
            if !tokio::fs::try_exists(path).await.unwrap_or(true) {
                let path = path.to_string_lossy().into_owned();
                let of_slot =
                    SlotMount { service: service.name.clone(), slot: task.slot, path: path.clone() };
                missing.insert(of_slot.host_path_name().to_string(), path.clone());
                missing.insert(Volume::host_path_name(stack, &path).to_string(), path);
            }
        }
        if missing.is_empty() {
            return None;
        }

        let usage = self.services.of_volumes(missing.keys().cloned().collect()).await.ok()?;
        let name = usage.created_volumes.into_iter().next()?;
        Some((missing.remove(&name)?, name.into()))
    }
}

fn is_identity(text: &[u8]) -> bool {
    text.len() == IDENTITY_DIGITS && text.iter().all(u8::is_ascii_hexdigit)
}
