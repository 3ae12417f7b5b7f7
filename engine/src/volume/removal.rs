//! Removes the volumes that neither a container nor a service needs.
//!
//! A node that cannot ask a manager prunes only anonymous volumes, and removes by name only those that are known to be its users'.

use std::collections::BTreeSet;

use proto::with_causes;

use super::directory::Directory;
use super::plugin::VolumePlugin;
use super::{DRIVER, Error, Volume, Volumes};
use crate::blocking::blocking;
use crate::services::{Unanswered, Usage};

#[derive(Default)]
pub struct Pruned {
    pub removed: Vec<String>,
    pub reclaimed_bytes: u64,
    /// The reason why all volumes with a name have stayed.
    pub unanswered: Option<Unanswered>,
}

impl Volumes {
    /// Deletes a volume with its files. The files on its device stay.
    ///
    /// # Errors
    /// The volume has users, or a service may need it, or somebody else has mounted a file system in it, or its plugin fails.
    pub async fn remove(&self, name: &str) -> Result<(), Error> {
        self.check_unused(name)?;
        let usage = self.services().of_volumes(vec![name.to_owned()]).await;
        if let Some(refusal) = self.refusal(name, &usage).await? {
            return Err(match self.inspect(name).await {
                Err(missing @ Error::NotFound { .. }) => missing,
                _ => refusal,
            });
        }
        self.delete_and_report(name, usage).await
    }

    /// Like [`remove`](Self::remove), even if a service needs the volume.
    pub async fn discard(&self, name: &str) -> Result<(), Error> {
        self.delete_and_report(name, self.services().of_volumes(vec![name.to_owned()]).await).await
    }

    /// Removes the volumes that are `chosen`, and that nothing needs.
    pub async fn prune(&self, chosen: impl Fn(&Volume) -> bool) -> Result<Pruned, Error> {
        let mut volumes = self.recorded().await?.0;
        // Docker's prune keeps volumes with a device or a plugin as well.
        let is_elsewhere = |volume: &Volume| !volume.options.is_empty() || volume.has_plugin();
        volumes
            .retain(|volume| chosen(volume) && !is_elsewhere(volume) && self.users(&volume.name).is_empty());
        let (usage, mut pruned) = (self.usage(&volumes).await, Pruned::default());
        for volume in volumes {
            if is_needed(&volume, &usage) {
                pruned.unanswered = usage.as_ref().err().cloned();
                continue;
            }
            let size_bytes = self.size_bytes(&volume).await.unwrap_or(0);
            match self.delete(&volume.name).await {
                Ok(()) => {
                    pruned.reclaimed_bytes += size_bytes;
                    pruned.removed.push(volume.name);
                }
                Err(Error::NotFound { .. } | Error::InUse { .. }) => {}
                Err(error) => tracing::warn!(error = with_causes(&error), "cannot prune a volume"),
            }
        }
        self.services().report_removed(usage.unwrap_or_default(), &pruned.removed).await;
        let attributes = [("reclaimed".to_owned(), pruned.reclaimed_bytes.to_string())];
        self.publish_event("prune", "", attributes.into());
        Ok(pruned)
    }

    /// The names of those `volumes` that a prune keeps for the services.
    pub async fn needed_by_services(&self, volumes: &[Volume]) -> BTreeSet<String> {
        let usage = self.usage(volumes).await;
        volumes.iter().filter(|volume| is_needed(volume, &usage)).map(|volume| volume.name.clone()).collect()
    }

    /// The names of the volumes that are current on this node, and have a standby or an unfinished operation.
    /// Returns `None` if no manager can tell.
    pub async fn copied_by_swarm(&self) -> Option<Vec<String>> {
        let (volumes, _) = self.recorded().await.ok()?;
        let usage = self.usage(&volumes).await.ok()?;
        Some(usage.created_volumes.iter().filter(|name| is_copied(name, &usage)).cloned().collect())
    }

    async fn usage(&self, volumes: &[Volume]) -> Result<Usage, Unanswered> {
        let names = Vec::from_iter(volumes.iter().map(|volume| volume.name.clone()));
        self.services().of_volumes(names).await
    }

    /// The reason why the volume has to stay for the services.
    async fn refusal(&self, name: &str, usage: &Result<Usage, Unanswered>) -> Result<Option<Error>, Error> {
        let name = name.to_owned();
        match usage {
            Ok(usage) if is_copied(&name, usage) => Ok(Some(Error::Copied { name })),
            Ok(usage) => Ok(usage.volumes.get(&name).cloned().map(|service| Error::Needed { name, service })),
            Err(reason) => {
                let directory = Directory::new(&self.root, &name)?;
                let is_of_users = move || {
                    directory.is_users_only()
                        || directory.read().is_ok_and(|volume| is_for_one_container(&volume))
                };
                let may_be_needed = !blocking(is_of_users).await;
                Ok(may_be_needed.then(|| Error::MayBeNeeded { name, reason: reason.clone() }))
            }
        }
    }

    async fn delete_and_report(&self, name: &str, usage: Result<Usage, Unanswered>) -> Result<(), Error> {
        self.delete(name).await?;
        self.services().report_removed(usage.unwrap_or_default(), &[name.to_owned()]).await;
        Ok(())
    }

    /// Deletes a volume without users, and asks no manager.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        self.change(name, |volumes, directory| {
            volumes.check_unused(directory.name())?;
            match directory.read() {
                Ok(volume) if volume.has_plugin() => volumes.remove_at_plugin(directory, &volume)?,
                Err(error @ Error::NotFound { .. }) => {
                    let volume = volumes
                        .wait_for(VolumePlugin::search(&volumes.plugins, directory.name()))?
                        .ok_or(error)?;
                    volumes.remove_at_plugin(directory, &volume)?;
                    volumes.publish("destroy", &volume.name, &volume.driver, None);
                    return Ok(());
                }
                _ => {}
            }
            volumes.remove_directory(directory)
        })
        .await
    }

    /// Like [`remove`](Self::remove), but a plugin is not asked, and keeps its volume.
    pub async fn forget(&self, name: &str) -> Result<(), Error> {
        self.change(name, |volumes, directory| {
            volumes.check_unused(directory.name())?;
            volumes.remove_directory(directory)
        })
        .await
    }

    fn check_unused(&self, name: &str) -> Result<(), Error> {
        let containers = self.users(name);
        if containers.is_empty() { Ok(()) } else { Err(Error::InUse { name: name.to_owned(), containers }) }
    }

    fn remove_at_plugin(&self, directory: &Directory, volume: &Volume) -> Result<(), Error> {
        let plugin = self.plugin(&volume.name, &volume.driver)?;
        for holder in directory.holders() {
            // If the plugin still needs this call, it refuses the next one too.
            let _ = self.unmount_by_plugin(directory, volume, &holder);
        }
        self.wait_for(plugin.remove(&volume.name))?.map_err(Error::plugin(&volume.name))
    }

    fn remove_directory(&self, directory: &Directory) -> Result<(), Error> {
        let driver = directory.read().map_or_else(|_| DRIVER.to_owned(), |volume| volume.driver);
        directory.remove()?;
        self.publish("destroy", directory.name(), &driver, None);
        Ok(())
    }
}

fn is_needed(volume: &Volume, usage: &Result<Usage, Unanswered>) -> bool {
    usage.as_ref().map_or(!is_for_one_container(volume), |usage| usage.volumes.contains_key(&volume.name))
}

/// The unnamed volume of a slot is anonymous too, but the slot's next task needs it.
fn is_for_one_container(volume: &Volume) -> bool {
    volume.is_anonymous && volume.unnamed_at().is_none()
}

/// The managers name no service for a volume that a standby or an operation needs.
fn is_copied(name: &str, usage: &Usage) -> bool {
    usage.volumes.get(name).is_some_and(String::is_empty)
}
