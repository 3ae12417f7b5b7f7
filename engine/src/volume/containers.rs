//! Gives a container its volumes, and takes them back. The runtime calls this.
//!
//! A task has no record of its own in the engine, so an unnamed volume that ends with it has the task as its *owner*.
//! `slots` names those that outlive it.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use proto::with_causes;

use super::directory::Directory;
use super::hash::digest;
use super::options::Device;
use super::{ANONYMOUS, Error, Requester, Tree, Volume, VolumeSpec, Volumes};
use crate::Owner;
use crate::blocking::blocking;

/// A volume that a container holds.
#[derive(Clone)]
pub(crate) struct Held {
    pub name: String,
    /// The directory with the files.
    pub files: PathBuf,
    /// The directory with what this machine knows about the volume.
    pub state: PathBuf,
}

impl Volumes {
    /// Creates the volume if it is missing, and mounts it. Idempotent. [`release`](Self::release) must follow, also after an error.
    pub(crate) async fn acquire(
        &self,
        mut spec: VolumeSpec,
        container: &str,
        target: &Path,
    ) -> Result<Held, Error> {
        let owner = spec.name.is_none().then(|| container.to_owned());
        let name = spec.name.take().unwrap_or_else(|| {
            spec.labels.insert(ANONYMOUS.to_owned(), String::new());
            digest(&[container.as_bytes(), target.as_os_str().as_bytes()])
        });
        // This comes first, so that a release waits for the work of a call that was cancelled.
        self.add_user(&name, container);
        if owner.is_some() {
            self.add_owned(&name, container);
        }
        let is_task = Owner::SwarmTask.has(container);
        if is_task && owner.is_none() {
            self.check_not_lost(&name).await?;
        }
        self.ensure(&name, spec, Requester { is_task, user: None, owner }).await?;
        Ok(Held { files: self.mount(&name, container).await?, state: self.root.join(&name), name })
    }

    /// The path of the node that the volume's options bind, if they do.
    pub(crate) async fn host_path(&self, name: &str) -> Result<Option<PathBuf>, Error> {
        let directory = Directory::new(&self.root, name)?;
        let volume = blocking(move || directory.read()).await?;
        if volume.has_plugin() {
            return Ok(None);
        }
        Ok(Device::parse(&volume.options)?.and_then(|device| device.host_path()).map(PathBuf::from))
    }

    /// Fails if the volume is missing although the managers know that a task has had it here. Without their answer a missing
    /// volume counts as new, since tasks must start with managers of earlier versions too.
    async fn check_not_lost(&self, name: &str) -> Result<(), Error> {
        let Ok(directory) = Directory::new(&self.root, name) else { return Ok(()) };
        if !blocking(move || directory.is_missing()).await {
            return Ok(());
        }
        match self.services().of_volumes(vec![name.to_owned()]).await {
            Ok(usage) if !usage.created_volumes.is_empty() => {
                Err(Error::Lost { name: name.to_owned(), path: self.mountpoint(name) })
            }
            _ => Ok(()),
        }
    }

    /// Mounts again what a reboot has taken from a container that was created before it.
    pub(crate) async fn mount_all(&self, container: &str) -> Result<(), Error> {
        for name in self.used_by(container) {
            self.mount(&name, container).await?;
        }
        Ok(())
    }

    /// Unmounts the volumes of a container, which can then be removed.
    pub(crate) async fn release(&self, container: &str) {
        for name in self.used_by(container) {
            self.unmount_or_warn(&name, container).await;
        }
        self.remove_user(container);
    }

    /// Removes the volumes that belong to a container. After a failure, the next start of swarmd tries again.
    pub(crate) async fn remove_owned(&self, container: &str) {
        let owned = self.users.lock().owned.get(container).cloned().unwrap_or_default();
        for name in owned {
            match self.delete(&name).await {
                Ok(()) => tracing::info!(volume = name, container, "deleted an unnamed volume with its task"),
                Err(Error::NotFound { .. }) => {}
                Err(error) => {
                    tracing::warn!(container, error = with_causes(&error), "cannot remove a task's volume");
                }
            }
        }
        self.users.lock().owned.remove(container);
    }

    /// Learns the owners of volumes, and removes the blank ones whose owner is not among `containers`. The others stay until
    /// a prune: they may have the data of a task of 0.5, and without its container nothing tells to which slot they belong.
    /// One whose directory is among `mounted` stays too, since a user's container has taken it over.
    pub(crate) async fn adopt_owned(
        &self,
        containers: &BTreeSet<String>,
        mounted: &BTreeSet<PathBuf>,
    ) -> Result<(), Error> {
        let mut gone = BTreeSet::new();
        for volume in self.recorded().await?.0 {
            let Some(owner) = volume.owner.clone() else { continue };
            if containers.contains(&owner) {
                self.add_owned(&volume.name, &owner);
            } else if !mounted.contains(&volume.mountpoint) && is_blank(&volume).await {
                self.add_owned(&volume.name, &owner);
                gone.insert(owner);
            } else {
                tracing::info!(volume = volume.name, owner, "kept an unnamed volume whose task has gone");
            }
        }

        for owner in gone {
            self.remove_owned(&owner).await;
        }
        Ok(())
    }

    fn add_owned(&self, name: &str, container: &str) {
        self.users.lock().owned.entry(container.to_owned()).or_default().insert(name.to_owned());
    }

    pub(crate) fn used_by(&self, container: &str) -> BTreeSet<String> {
        self.users.lock().by_container.get(container).cloned().unwrap_or_default()
    }
}

/// Only its plugin could tell what a plugin's volume holds.
async fn is_blank(volume: &Volume) -> bool {
    let tree = Tree::of_volume(volume.mountpoint.clone());
    !volume.has_plugin() && blocking(move || tree.is_blank()).await
}
