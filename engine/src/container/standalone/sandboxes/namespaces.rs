//! Finds the containers whose namespaces another one joins. Each may be a user's or a task's, and must run at the start.

use super::Sandboxes;
use crate::container::{Container, Error};
use crate::runtime::{ContainerConfig, RunningContainer, SharedMemory};

impl Sandboxes {
    /// Adds the PID and IPC namespaces that the other containers have now.
    pub(in crate::container::standalone) async fn join_namespaces(
        &self,
        container: &Container,
        config: &mut ContainerConfig,
    ) -> Result<(), Error> {
        let running = |other: Container| RunningContainer { id: other.id, pid: other.state.pid };
        if let Some(id) = &container.spec.pid_of {
            config.pid_of = Some(running(self.namespace_owner(id, "PID").await?));
        }

        if let Some(id) = &container.spec.ipc_of {
            let owner = self.namespace_owner(id, "IPC").await?;
            if owner.spec.config.shared_memory != SharedMemory::Shareable {
                return Err(Error::IpcIsPrivate(owner.name));
            }
            config.ipc_of = Some(running(owner));
        }
        Ok(())
    }

    async fn namespace_owner(&self, id: &str, kind: &'static str) -> Result<Container, Error> {
        self.running(id, |name| Error::NamespaceIsGone { kind, id: id.to_owned(), name }).await
    }

    /// Returns the container with this id, if it runs. Otherwise `refusal` gets its name.
    pub(super) async fn running(
        &self,
        id: &str,
        refusal: impl FnOnce(String) -> Error,
    ) -> Result<Container, Error> {
        match self.store.find_of_any_owner(id).await {
            Ok(other) if other.state.status.has_process() => Ok(other),
            Ok(other) => Err(refusal(other.name)),
            Err(Error::NotFound(id)) => Err(refusal(id)),
            Err(error) => Err(error),
        }
    }
}
