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

    /// The holder is written first and outlasts an error, since the plugin may have mounted the volume all the same.
    fn mount_by_plugin(
        &self,
        directory: &Directory,
        volume: &Volume,
        container: &str,
    ) -> Result<PathBuf, Error> {
        if let Some(path) = directory.mountpoint_of(container)? {
            return Ok(path);
        }
        let name = &volume.name;
        let plugin = self.started_plugin(name, &volume.driver)?;
        let refused = self.send_owed_unmounts(directory, volume)?;

        directory.add_holder(container)?;
        directory.sync_holders()?;
        let path = self.wait_for(plugin.mount(name, container))?.map_err(Error::plugin(name))?;
        directory.set_mountpoint_of(container, Some(&path))?;
        self.publish("mount", name, &volume.driver, Some(container));

        // The plugin works, so it has refused ids that it does not know.
        for holder in refused.iter().filter(|holder| *holder != container) {
            directory.remove_holder(holder)?;
        }
        Ok(path)
    }

    /// Returns the holders for which the call has failed.
    ///
    /// A plugin that remembers its mounts refuses an id that it knows. One that only counts them would take a later
    /// `Unmount` as the new container's, so the calls for all holders come before the `Mount`.
    fn send_owed_unmounts(&self, directory: &Directory, volume: &Volume) -> Result<Vec<String>, Error> {
        let mut refused = Vec::new();
        for holder in directory.holders() {
            if directory.mountpoint_of(&holder)?.is_none()
                && let Err(error) = self.unmount_by_plugin(directory, volume, &holder)
            {
                tracing::warn!(container = holder, error = with_causes(&error), "cannot unmount a volume");
                refused.push(holder);
            }
        }
        Ok(refused)
    }

    /// Idempotent, also if the volume has gone.
    pub async fn unmount(&self, name: &str, container_id: &str) -> Result<(), Error> {
        let container = container_id.to_owned();
        self.change(name, move |volumes, directory| {
            match directory.read() {
                Ok(volume) if volume.has_plugin() => {
                    return volumes.unmount_by_plugin(directory, &volume, &container);
                }
                Ok(_) | Err(Error::NotFound { .. }) => {}
                // The volume may be a plugin's, so the holder stays.
                Err(error) => return Err(error),
            }
            if directory.remove_holder(&container)? {
                volumes.publish("unmount", directory.name(), DRIVER, Some(&container));
            }
            if directory.holders().is_empty() { directory.unmount_device() } else { Ok(()) }
        })
        .await
    }

    /// After an error the holder stays, and the call is made before the next `Mount`, before a removal, or at the next start
    /// of swarmd.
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
        self.wait_for(plugin.unmount(name, container))?.map_err(Error::plugin(name))?;
        directory.remove_holder(container)?;
        self.publish("unmount", name, &volume.driver, Some(container));
        Ok(())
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
