//! The containers of one owner.

mod events;
pub mod standalone;
mod tasks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::watch;

use crate::Error;
use crate::health::{HealthCheck, Probed};
use crate::image::{PullProgress, RegistryAuth, ResolvedImage};
use crate::logs::{LogQuery, LogStream};
use crate::owner::Owner;
use crate::runtime::{ContainerConfig, ContainerState, Exit, OnExit, Resources, Runtime, Signal, Started};
pub(crate) use events::ContainerEvents;

/// The methods are those of [`Runtime`]. They fail with [`Error::NotOwned`] for a container of another owner.
#[derive(Clone)]
pub struct Containers {
    owner: Owner,
    runtime: Arc<dyn Runtime>,
    events: ContainerEvents,
}

impl Containers {
    pub fn new(owner: Owner, runtime: Arc<dyn Runtime>) -> Self {
        Self { owner, runtime, events: ContainerEvents::default() }
    }

    pub(crate) fn with_events(self, events: ContainerEvents) -> Self {
        Self { events, ..self }
    }

    pub async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.runtime.pull(image, auth, progress).await
    }

    pub async fn create(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.runtime_for(&config.id)?.create(config).await.inspect(|()| self.events.created(config))
    }

    pub async fn start(&self, id: &str) -> Result<Started, Error> {
        self.runtime_for(id)?.start(id).await.inspect(|_| self.events.started(id))
    }

    pub async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        self.runtime_for(id)?.watch(id, on_exit).await.inspect(|exit| self.events.exited(id, exit))
    }

    pub async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error> {
        self.runtime_for(id)?.stop(id, signal, grace).await.inspect(|()| self.events.stopped(id))
    }

    /// One warning for each kind of these limits that this node cannot enforce.
    pub fn warnings(&self, limits: &Resources) -> Vec<String> {
        limits.warnings(&self.runtime.missing_controllers())
    }

    pub async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        self.runtime_for(id)?.health_check(id).await
    }

    pub async fn probe(&self, id: &str, check: &HealthCheck) -> Result<Probed, Error> {
        self.runtime_for(id)?.probe(id, check).await
    }

    pub async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        Ok(self.runtime_for(id)?.inspect(id).await?.inspect(|state| self.events.observed(state)))
    }

    pub async fn remove(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.remove(id).await.inspect(|()| self.events.removed(id))
    }

    pub async fn remove_logs(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.remove_logs(id).await
    }

    /// For a container of another owner, the stream ends at once.
    pub fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        self.runtime_for(id).map_or_else(|_| stream::empty().boxed(), |runtime| runtime.logs(id, query))
    }

    pub fn log_attributes(&self, id: &str) -> BTreeMap<String, String> {
        self.runtime_for(id).map(|runtime| runtime.log_attributes(id)).unwrap_or_default()
    }

    pub async fn list(&self) -> Result<Vec<ContainerState>, Error> {
        let mut containers = self.runtime.list().await?;
        containers.retain(|container| self.owner.has(&container.id));
        containers.iter().for_each(|state| self.events.observed(state));
        Ok(containers)
    }

    /// Removes all containers of the owner, with their logs.
    pub async fn remove_all(&self) -> Result<(), Error> {
        for container in self.list().await? {
            self.remove(&container.id).await?;
            self.remove_logs(&container.id).await?;
        }
        Ok(())
    }

    fn runtime_for(&self, id: &str) -> Result<&dyn Runtime, Error> {
        self.owner.check(id)?;
        Ok(&*self.runtime)
    }
}
