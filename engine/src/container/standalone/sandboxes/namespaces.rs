//! Finds the containers whose namespaces another one joins. Each may be a user's or a task's, and must run at the start.

use super::Sandboxes;
use crate::container::{Container, Error};
use crate::runtime::{ContainerConfig, RunningContainer};

impl Sandboxes {
    /// Adds the PID and IPC namespaces that the other containers have now.
    pub(in crate::container::standalone) async fn join_namespaces(
        &self,
        container: &Container,
        config: &mut ContainerConfig,
    ) -> Result<(), Error> {
        let running = |other: Container| RunningContainer { id: other.id, pid: other.state.pid };
        if let Some(id) = &container.spec.pid_of {
            config.pid_of = Some(running(self.dependency(container, id, "its PID namespace").await?));
        }
        if let Some(id) = &container.spec.ipc_of {
            config.ipc_of = Some(running(self.dependency(container, id, "its IPC namespace").await?));
        }
        Ok(())
    }

    /// Returns the container with this id, if it runs.
    pub(super) async fn dependency(
        &self,
        of: &Container,
        id: &str,
        purpose: &'static str,
    ) -> Result<Container, Error> {
        let other = match self.store.find_of_any_owner(id).await {
            Ok(other) if other.state.status.has_process() => return Ok(other),
            Ok(other) => other.name,
            Err(Error::NotFound(id)) => id,
            Err(error) => return Err(error),
        };
        Err(Error::Dependency { name: of.name.clone(), other, purpose })
    }
}
