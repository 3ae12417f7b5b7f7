//! Changes the networks, the name, the limits and the restart policy of a container.

use std::sync::Arc;

use super::registry::Entry;
use super::{UserContainers, names};
use crate::container::{Error, RestartPolicy, Spec, Status};
use crate::network::local::EndpointConfig;

impl UserContainers {
    pub async fn connect(&self, id: &str, endpoint: EndpointConfig) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            check_own_network(&entry)?;
            this.sandboxes.networks.connect(&entry.id, endpoint).await?;
            this.sandboxes.rewrite_files_of_sandbox(&entry).await;
            Ok(())
        })
        .await
    }

    pub async fn disconnect(&self, id: &str, network: String) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            check_own_network(&entry)?;
            this.sandboxes.networks.disconnect(&entry.id, &network).await?;
            this.sandboxes.rewrite_files_of_sandbox(&entry).await;
            Ok(())
        })
        .await
    }

    /// Makes the files of network volumes visible in a container that does not run, until it has run or is removed.
    pub async fn open_volumes(&self, id: &str) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            let container = entry.get();
            this.mounts.mount_volumes(&container).await?;
            if container.spec.has_movable_volumes() && !container.state.status.has_process() {
                this.runtime.reset(&container.spec.config).await?;
            }
            Ok(())
        })
        .await
    }

    pub async fn rename(&self, id: &str, name: &str) -> Result<(), Error> {
        let name = names::checked(name)?.to_owned();
        self.operate(id, |this, entry| async move {
            let _lock = entry.lock().await?;
            let old = entry.get();
            if old.name == name {
                return Err(Error::SameName(name));
            }

            this.store.registry.write().reserve_name(&name, &entry.id)?;
            let committed = this.store.commit(&entry, |container| container.name.clone_from(&name)).await;
            this.store.registry.write().release_name(if committed.is_ok() { &old.name } else { &name });
            committed?;
            if old.spec.network_of.is_none() {
                this.sandboxes.networks.rename_container(&entry.id, &name).await?;
            }
            this.store.publish(&entry, "rename", &[("oldName", format!("/{}", old.name))]);
            Ok(())
        })
        .await
    }

    /// `change` may set the resources and the restart policy, and remove links. It sees all earlier updates.
    pub async fn update(
        &self,
        id: &str,
        change: impl FnOnce(&mut Spec) -> Result<(), crate::Error> + Send + 'static,
    ) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let mut progress = entry.lock().await?;
            let before = entry.get();
            let old = &before.spec;
            let mut spec = old.clone();
            change(Arc::make_mut(&mut spec))?;
            if spec.auto_remove && spec.restart != RestartPolicy::No {
                return Err(Error::RestartOfAutoRemoved);
            }
            if spec.config.resources != old.config.resources {
                progress.is_unchanged = false;
                match entry.status().has_process() {
                    true => this.runtime.set_resources(&entry.id, &spec.config.resources).await?,
                    // This checks the limits now, and not only at the next start.
                    false => {
                        // The runtime mounts the volumes for the new specification.
                        let reset = this.runtime.reset(&spec.config).await;
                        this.mounts.unmount_volumes(&entry.get()).await;
                        reset?;
                    }
                }
            }
            this.store
                .commit(&entry, |container| {
                    container.spec = spec.clone();
                    if container.state.status == Status::Restarting
                        && !spec.restart.restarts(&container.state)
                    {
                        container.state.status = Status::Exited;
                    }
                })
                .await?;
            if spec.links.len() != old.links.len() {
                progress.is_unchanged = false;
                this.sandboxes.forget_links(&before);
                this.sandboxes.remember_links(&entry.get());
                this.sandboxes.rewrite_files(&entry.id);
            }
            this.store.publish(&entry, "update", &[]);
            Ok(())
        })
        .await
    }
}

fn check_own_network(entry: &Entry) -> Result<(), Error> {
    entry.get().spec.network_of.as_ref().map_or(Ok(()), |_| Err(Error::SharedNetwork(entry.name())))
}
