//! Removes a container with its endpoints, its output and, on request, its volumes without a name.

use proto::with_causes;

use super::registry::Entry;
use super::{Container, Error, Status, StopOptions, UserContainers};
use crate::runtime::Runtime;

impl UserContainers {
    /// `force` kills a container that runs.
    pub async fn remove(&self, id: &str, force: bool, with_volumes: bool) -> Result<(), Error> {
        self.operate(id, |this, entry| async move {
            loop {
                let turn = entry.turn_in_any_status().await;
                match entry.status() {
                    // `--rm` has removed it meanwhile.
                    Status::Removed => return Ok(()),
                    status if !status.is_active() => return this.remove_ended(&entry, with_volumes).await,
                    Status::Paused if !force => return Err(Error::PausedAtRemoval(entry.name())),
                    _ if !force => return Err(Error::Running(entry.name())),
                    _ => drop(turn),
                }
                match this.stop_entry(&entry, StopOptions::KILL).await {
                    Ok(_) | Err(Error::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        })
        .await
    }

    /// The caller holds the container's turn.
    pub(super) async fn remove_ended(&self, entry: &Entry, with_volumes: bool) -> Result<(), Error> {
        self.records.remove(&entry.id).await?;
        entry.modify(|container| container.state.status = Status::Removing);
        let container = entry.get();
        if let Err(error) = self.remove_parts(&container, with_volumes).await {
            let reason = with_causes(&error);
            entry
                .modify(|container| (container.state.status, container.state.error) = (Status::Dead, reason));
            return Err(error);
        }
        self.forget_links(&container);
        self.registry.write().remove(&container);
        self.publish(entry, "destroy", &[]);
        entry.modify(|container| container.state.status = Status::Removed);
        Ok(())
    }

    pub(super) async fn remove_parts(&self, container: &Container, with_volumes: bool) -> Result<(), Error> {
        let (id, parts) = (&container.id, &self.parts);
        let (removed, disconnected) =
            tokio::join!(parts.runtime.remove(id), parts.networks.remove_container(id));
        removed?;
        disconnected?;
        parts.processes.release(id);
        parts.runtime.remove_logs(id).await?;
        parts.images.remove_user(id);
        self.unmount_volumes(container).await;
        parts.volumes.remove_user(id);
        for name in container.spec.anonymous_volumes.iter().filter(|_| with_volumes) {
            // The volume stays if another container has it through `--volumes-from`.
            if let Err(error) = parts.volumes.remove(name).await {
                tracing::debug!(volume = name, error = with_causes(&error), "a container's volume stays");
            }
        }
        Ok(())
    }
}
