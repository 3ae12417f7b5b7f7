//! Mounts the device of a volume, or has its plugin mount it, for as long as containers hold it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use proto::with_causes;

use super::directory::{self, Directory};
use super::options::Device;
use super::{DRIVER, Error, Volume, Volumes};
use crate::Owner;
use crate::blocking::blocking;

impl Volumes {
    /// Returns the directory with the files, which stay there until all containers have called [`unmount`](Self::unmount).
    /// Idempotent.
    pub async fn mount(&self, name: &str, container_id: &str) -> Result<PathBuf, Error> {
        let container = container_id.to_owned();
        self.change(name, move |volumes, directory| {
            let volume = directory.read()?;
            if volume.has_plugin() {
                return volumes.mount_by_plugin(directory, &volume, &container);
            }
            if let Some(device) = Device::parse(&volume.options)?
                && !directory.is_mounted()?
            {
                // The holders are those from before a reboot.
                directory.clear_holders()?;
                device.mount(&volume)?;
            }
            if directory.add_holder(&container)? {
                volumes.publish("mount", &volume.name, DRIVER, Some(&container));
            }
            Ok(volume.mountpoint)
        })
        .await
    }

    /// The holder is written first, so that the plugin gets its `Unmount` also after a crash.
    fn mount_by_plugin(
        &self,
        directory: &Directory,
        volume: &Volume,
        container: &str,
    ) -> Result<PathBuf, Error> {
        if let Some(path) = directory.mountpoint_of(container) {
            return Ok(path);
        }
        let (name, plugin) = (&volume.name, self.started_plugin(&volume.name, &volume.driver)?);
        directory.add_holder(container)?;
        let mounted = self.wait_for(plugin.mount(name, container))?.map_err(Error::plugin(name));
        let path = mounted.inspect_err(|_| _ = directory.remove_holder(container))?;
        directory.set_mountpoint_of(container, Some(&path))?;
        self.publish("mount", name, &volume.driver, Some(container));
        Ok(path)
    }

    /// Idempotent, also if the volume has gone.
    pub async fn unmount(&self, name: &str, container_id: &str) -> Result<(), Error> {
        let container = container_id.to_owned();
        self.change(name, move |volumes, directory| {
            if let Some(volume) = directory.read().ok().filter(Volume::has_plugin) {
                return volumes.unmount_by_plugin(directory, &volume, &container);
            }
            if directory.remove_holder(&container)? {
                volumes.publish("unmount", directory.name(), DRIVER, Some(&container));
            }
            if directory.holders().is_empty() { directory.unmount_device() } else { Ok(()) }
        })
        .await
    }

    /// If the plugin is away, the holder stays, and the call is made at the next start of swarmd or before a removal.
    pub(super) fn unmount_by_plugin(
        &self,
        directory: &Directory,
        volume: &Volume,
        container: &str,
    ) -> Result<(), Error> {
        if !directory.holders().contains(container) {
            return Ok(());
        }
        directory.set_mountpoint_of(container, None)?;
        let (name, plugin) = (&volume.name, self.plugin(&volume.name, &volume.driver)?);
        let unmounted = self.wait_for(plugin.unmount(name, container))?.map_err(Error::plugin(name));
        directory.remove_holder(container)?;
        self.publish("unmount", name, &volume.driver, Some(container));
        unmounted
    }

    /// Makes `containers` users of the volumes that they hold, and unmounts for the owner's other holders, which a crash has left.
    pub(crate) async fn adopt_holders(
        &self,
        owner: Owner,
        containers: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let root = self.root.clone();
        for (name, holders) in blocking(move || directory::holders(&root)).await? {
            for holder in holders.iter().filter(|holder| owner.has(holder)) {
                match containers.contains(holder) {
                    true => self.add_user(&name, holder),
                    false => self.unmount_or_warn(&name, holder).await,
                }
            }
        }
        Ok(())
    }

    /// A plugin or a file server that fails must not keep a container from being removed.
    pub(crate) async fn unmount_or_warn(&self, name: &str, container: &str) {
        match self.unmount(name, container).await {
            Ok(()) | Err(Error::NotFound { .. }) => {}
            Err(error) => tracing::warn!(container, error = with_causes(&error), "cannot unmount a volume"),
        }
    }
}
