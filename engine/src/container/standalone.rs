//! The containers of this machine's users: their settings, their life from creation to removal, and their restart policies.
//!
//! Each change runs in a task of its own, so a client that goes away interrupts nothing. The changes to one container take turns.
//!
//! Invariant: a container exists exactly as long as its record does. The record is written last and removed first, and what a
//! crash leaves without one is removed at the next start.

mod adopt;
mod create;
mod error;
mod health;
mod links;
mod model;
mod names;
mod namespaces;
mod networking;
mod registry;
mod remove;
mod restart;
mod start;
pub(super) mod stop;
mod update;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use proto::with_causes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use super::tasks::SwarmTasks;
pub use create::{NewContainer, VolumeMount};
pub use error::Error;
pub use health::{Health, HealthStatus, Probe};
pub use model::{Container, Spec, State, Status};
pub use restart::RestartPolicy;
pub use stop::StopOptions;

use crate::events::{Events, Kind};
use crate::exec::Processes;
use crate::image::ImageStore;
use crate::logs::{LogQuery, LogStream};
use crate::network::local::LocalNetworks;
use crate::records::Records;
use crate::runtime::Runtime;
use crate::runtime::containerd::{AppliedSettings, Containerd, RuntimeInfo};
use crate::volume::Volumes;
use registry::{Entry, Registry};

/// The other parts of the engine that a container needs.
#[derive(Clone)]
pub(crate) struct Parts {
    pub runtime: Arc<Containerd>,
    pub events: Events,
    pub images: ImageStore,
    pub networks: LocalNetworks,
    pub processes: Processes,
    pub tasks: SwarmTasks,
    pub volumes: Volumes,
}

/// A handle; all clones share the same containers. Methods take the full id, which [`find`](Self::find) gives.
#[derive(Clone)]
pub struct UserContainers {
    parts: Arc<Parts>,
    records: Records,
    registry: Arc<RwLock<Registry>>,
    tasks: TaskTracker,
    /// Cancelled when the machine shuts down: no container starts any more.
    shutdown: CancellationToken,
    stop: CancellationToken,
}

impl UserContainers {
    /// Finds a container by its id, else by its name, else by the beginning of its id.
    pub fn find(&self, name: &str) -> Result<Container, Error> {
        Ok(self.registry.read().find(name)?.get())
    }

    /// Like [`find`](Self::find), but also finds the containers of tasks.
    pub async fn find_of_any_owner(&self, name: &str) -> Result<Container, Error> {
        match self.find(name) {
            Err(Error::NotFound(_)) => self.parts.tasks.find(name).await,
            found => found,
        }
    }

    pub fn list(&self) -> Vec<Container> {
        self.registry.read().entries().map(|entry| entry.get()).collect()
    }

    /// Follows a container. Its last status is [`Status::Removed`].
    pub fn watch(&self, id: &str) -> Result<watch::Receiver<Container>, Error> {
        Ok(self.entry(id)?.subscribe())
    }

    /// The size of the files that a container of any owner has written.
    pub async fn written_bytes(&self, id: &str) -> Result<u64, Error> {
        Ok(self.parts.runtime.file_systems.written_bytes(id).await?)
    }

    /// The settings that the runtime has given to a container of any owner.
    pub async fn applied_settings(&self, id: &str) -> Result<AppliedSettings, Error> {
        Ok(self.parts.runtime.applied_settings(id).await?)
    }

    pub fn runtime_info(&self) -> RuntimeInfo {
        self.parts.runtime.info()
    }

    /// The output of a container of any owner.
    pub fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        self.parts.runtime.logs(id, query)
    }

    /// Ends all supervision. The containers go on, and the next process adopts them.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn entry(&self, id: &str) -> Result<Arc<Entry>, Error> {
        self.registry.read().get(id).ok_or_else(|| Error::NotFound(id.to_owned()))
    }

    /// Runs `work` to its end, also if the caller is dropped.
    async fn complete<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let task = self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(work)));
        task.await.ok().flatten().unwrap_or(Err(Error::Interrupted))
    }

    /// Calls [`complete`](Self::complete) for work on one container.
    async fn operate<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        id: &str,
        work: impl FnOnce(Self, Arc<Entry>) -> F,
    ) -> Result<T, Error> {
        self.complete(Box::pin(work(self.clone(), self.entry(id)?))).await
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(Box::pin(work)));
    }

    /// Saves a change that a user has asked for, and then makes it visible. The caller holds the container's turn.
    async fn commit(&self, entry: &Entry, change: impl Fn(&mut Container)) -> Result<(), Error> {
        let mut changed = entry.get();
        change(&mut changed);
        self.records.save(&entry.id, &changed).await?;
        entry.modify(change);
        Ok(())
    }

    /// Records what has happened. It stays true if the disk is full, so that is only logged.
    async fn note(&self, entry: &Entry, change: impl Fn(&mut State)) {
        if let Err(error) = self.commit(entry, |container| change(&mut container.state)).await {
            tracing::warn!(
                container = entry.id,
                error = with_causes(&error),
                "cannot save a container's state"
            );
            entry.modify(|container| change(&mut container.state));
        }
    }

    fn publish(&self, entry: &Entry, action: &str, details: &[(&str, String)]) {
        let mut attributes: BTreeMap<_, _> = entry.get().attributes();
        attributes.extend(details.iter().map(|(name, value)| ((*name).to_owned(), value.clone())));
        self.parts.events.publish(Kind::Container, action, &entry.id, attributes);
    }
}

/// For a step of cleaning up, whose failure must not hide the outcome of the operation.
fn warn_if_failed(id: &str, action: &str, outcome: Result<(), impl std::error::Error + 'static>) {
    if let Err(error) = outcome {
        tracing::warn!(container = id, error = with_causes(&error), "cannot {action}");
    }
}
