//! Changes the name, the limits and the restart policy of a container.

use std::sync::Arc;

use super::{Error, RestartPolicy, Spec, Status, UserContainers, names};

impl UserContainers {
    pub async fn rename(&self, id: &str, name: &str) -> Result<(), Error> {
        let name = names::checked(name)?.to_owned();
        self.operate(id, |this, entry| async move {
            let _turn = entry.turn().await?;
            let old = entry.get();
            this.registry.write().reserve_name(&name, &entry.id)?;
            let committed = this.commit(&entry, |container| container.name.clone_from(&name)).await;
            this.registry.write().release_name(if committed.is_ok() { &old.name } else { &name });
            committed?;
            if old.spec.network_of.is_none() {
                this.parts.networks.rename_container(&entry.id, &name).await?;
            }
            this.publish(&entry, "rename", &[("oldName", format!("/{}", old.name))]);
            Ok(())
        })
        .await
    }

    /// `change` may set the resources and the restart policy. It sees all earlier updates.
    pub async fn update(
        &self,
        id: &str,
        change: impl FnOnce(&mut Spec) -> Result<(), crate::Error> + Send + 'static,
    ) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            let mut turn = entry.turn().await?;
            let old = entry.get().spec;
            let mut spec = old.clone();
            change(Arc::make_mut(&mut spec))?;
            if spec.auto_remove && spec.restart != RestartPolicy::No {
                return Err(Error::RestartAndRemove);
            }
            if spec.config.resources != old.config.resources {
                turn.is_unchanged = false;
                match entry.status().has_process() {
                    true => {
                        this.parts.runtime.control.set_resources(&entry.id, &spec.config.resources).await?
                    }
                    // This checks the limits now, and not only at the next start.
                    false => {
                        // The runtime mounts the volumes for the new specification.
                        let reset = this.parts.runtime.reset(&spec.config).await;
                        this.unmount_volumes(&entry.get()).await;
                        reset?;
                    }
                }
            }
            this.commit(&entry, |container| {
                container.spec = spec.clone();
                if container.state.status == Status::Restarting && !spec.restart.restarts(&container.state) {
                    container.state.status = Status::Exited;
                }
            })
            .await?;
            this.publish(&entry, "update", &[]);
            Ok(())
        })
        .await
    }
}
