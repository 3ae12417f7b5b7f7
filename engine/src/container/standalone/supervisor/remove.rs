//! Removes a container with its endpoints, its output and, on request, its volumes without a name.

use proto::with_causes;

use super::Supervisor;
use crate::container::standalone::registry::Entry;
use crate::container::{Container, Error, Status};

impl Supervisor {
    /// The caller holds the container's lock.
    pub(in crate::container::standalone) async fn remove_ended(
        &self,
        entry: &Entry,
        with_volumes: bool,
    ) -> Result<(), Error> {
        self.store.records.remove(&entry.id).await?;
        entry.modify(|container| container.state.status = Status::Removing);
        let container = entry.get();
        if let Err(error) = self.remove_parts(&container, with_volumes).await {
            let reason = with_causes(&error);
            entry
                .modify(|container| (container.state.status, container.state.error) = (Status::Dead, reason));
            return Err(error);
        }
        self.sandboxes.forget_links(&container);
        self.store.registry.write().remove(&container);
        self.store.publish(entry, "destroy", &[]);
        entry.modify(|container| container.state.status = Status::Removed);
        Ok(())
    }

    pub(in crate::container::standalone) async fn remove_parts(
        &self,
        container: &Container,
        with_volumes: bool,
    ) -> Result<(), Error> {
        let id = &container.id;
        let (removed, disconnected) =
            tokio::join!(self.runtime.remove(id), self.sandboxes.networks.remove_container(id));
        removed?;
        disconnected?;
        self.processes.release(id);
        self.runtime.remove_logs(id).await?;
        self.images.remove_user(id);
        self.mounts.unmount_volumes(container).await;
        self.mounts.volumes.remove_user(id);
        for name in container.spec.anonymous_volumes.iter().filter(|_| with_volumes) {
            // The volume stays if another container has it through `--volumes-from`.
            if let Err(error) = self.mounts.volumes.remove(name).await {
                tracing::debug!(volume = name, error = with_causes(&error), "a container's volume stays");
            }
        }
        Ok(())
    }
}
