//! The handle with which one owner drives its containers in the runtime.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::{StreamExt, stream};
use proto::requests::Blob;
use tokio::sync::watch;

use super::task_events::{RunningTask, TaskEvents};
use crate::Error;
use crate::blocking::blocking;
use crate::events::Events;
use crate::health::{Health, HealthCheck, Probe, Probed};
use crate::image::{PullProgress, RegistryAuth, ResolvedImage};
use crate::logs::{LogQuery, LogStream};
use crate::owner::Owner;
use crate::runtime::containerd::Containerd;
use crate::runtime::{
    ContainerConfig, ContainerState, Counters, ExecConfig, Exit, OnExit, Resources, Runtime, Signal, Started,
};
use crate::services::Bytes;

/// The methods are those of [`Runtime`]. They fail with [`Error::NotOwned`] for a container of another owner.
///
/// A task runs once, so the trait is all that the worker needs. A user's container can be paused, changed and started again,
/// for which `Containers<Containerd>` has further methods.
pub struct Containers<R: ?Sized = dyn Runtime> {
    owner: Owner,
    runtime: Arc<R>,
    /// `None` for users' containers. They outlive their runs, so their supervisor publishes their events.
    events: Option<TaskEvents>,
}

impl<R: ?Sized> Clone for Containers<R> {
    fn clone(&self) -> Self {
        Self { owner: self.owner, runtime: self.runtime.clone(), events: self.events.clone() }
    }
}

impl<R: Runtime + ?Sized> Containers<R> {
    pub fn new(owner: Owner, runtime: Arc<R>, events: Events) -> Self {
        Self { owner, runtime, events: (owner == Owner::SwarmTask).then(|| TaskEvents::new(events)) }
    }

    pub async fn pull(
        &self,
        image: &str,
        auth: Option<&RegistryAuth>,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.runtime.pull(image, auth, progress).await
    }

    pub async fn pull_from_swarm(
        &self,
        image: &str,
        progress: &watch::Sender<PullProgress>,
    ) -> Result<ResolvedImage, Error> {
        self.runtime.pull_from_swarm(image, progress).await
    }

    pub async fn hold_for_swarm(&self, image: &str) -> Result<(), Error> {
        self.runtime.hold_for_swarm(image).await
    }

    pub async fn read_blob(&self, blob: &Blob) -> Result<Bytes, Error> {
        self.runtime.read_blob(blob).await
    }

    pub async fn create(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.runtime_for(&config.id)?
            .create(config)
            .await
            .inspect(|()| self.track(|events| events.created(config)))
    }

    pub async fn start(&self, id: &str) -> Result<Started, Error> {
        self.runtime_for(id)?
            .start(id)
            .await
            .inspect(|started| self.track(|events| events.started(id, started.pid)))
    }

    pub async fn watch(&self, id: &str, on_exit: &OnExit<'_>) -> Result<Exit, Error> {
        self.runtime_for(id)?
            .watch(id, on_exit)
            .await
            .inspect(|exit| self.track(|events| events.exited(id, exit)))
    }

    pub async fn stop(&self, id: &str, signal: Option<Signal>, grace: Duration) -> Result<(), Error> {
        self.runtime_for(id)?
            .stop(id, signal, grace)
            .await
            .inspect(|()| self.track(|events| events.stopped(id)))
    }

    pub fn has_selinux(&self) -> bool {
        self.runtime.has_selinux()
    }

    /// One warning for each kind of these limits that this node cannot enforce.
    pub fn warnings(&self, limits: &Resources) -> Vec<String> {
        limits.warnings(&self.runtime.missing_controllers())
    }

    pub async fn health_check(&self, id: &str) -> Result<Option<HealthCheck>, Error> {
        self.runtime_for(id)?.health_check(id).await
    }

    /// Runs a health check once. An error comes from the runtime, and says nothing about the container.
    pub async fn probe(&self, id: &str, check: &HealthCheck) -> Result<Probe, Error> {
        let start = SystemTime::now();
        let Probed { exit_code, output } = self.runtime_for(id)?.probe(id, check).await?;
        Ok(Probe { start, end: SystemTime::now(), exit_code, output })
    }

    pub async fn run_lifecycle_hook(
        &self,
        id: &str,
        hook: &ExecConfig,
        limit: Duration,
    ) -> Result<Probed, Error> {
        self.runtime_for(id)?.run_lifecycle_hook(id, hook, limit).await
    }

    /// Shows the results of a task's health check to the users of this machine.
    pub fn publish_health(&self, id: &str, health: &Health) {
        self.track(|events| events.checked(id, health));
    }

    pub(super) fn published_health(&self, id: &str) -> Option<Health> {
        self.events.as_ref()?.health(id)
    }

    pub async fn kill(&self, id: &str, signal: Signal) -> Result<(), Error> {
        self.runtime_for(id)?.kill(id, signal).await
    }

    pub async fn inspect(&self, id: &str) -> Result<Option<ContainerState>, Error> {
        Ok(self
            .runtime_for(id)?
            .inspect(id)
            .await?
            .inspect(|state| self.track(|events| events.observed(state))))
    }

    pub async fn remove(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.remove(id).await.inspect(|()| self.track(|events| events.removed(id)))
    }

    pub async fn remove_logs(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.remove_logs(id).await
    }

    /// For a container of another owner, the stream ends at once.
    pub fn logs(&self, id: &str, query: LogQuery) -> LogStream {
        self.runtime_for(id).map_or_else(|_| stream::empty().boxed(), |runtime| runtime.logs(id, query))
    }

    pub fn log_directory(&self, id: &str) -> Option<PathBuf> {
        self.runtime_for(id).ok()?.log_directory(id)
    }

    pub fn log_attributes(&self, id: &str) -> BTreeMap<String, String> {
        self.runtime_for(id).map(|runtime| runtime.log_attributes(id)).unwrap_or_default()
    }

    pub async fn list(&self) -> Result<Vec<ContainerState>, Error> {
        let mut containers = self.runtime.list().await?;
        containers.retain(|container| self.owner.has(&container.id));
        containers.iter().for_each(|state| self.track(|events| events.observed(state)));
        Ok(containers)
    }

    /// Asks only the kernel, since listing containers wakes containerd and every shim.
    pub async fn measure_tasks(&self) -> Vec<(RunningTask, Counters)> {
        let (running, runtime) =
            (self.events.as_ref().map(TaskEvents::running).unwrap_or_default(), self.runtime.clone());
        if running.is_empty() {
            return Vec::new();
        }
        let measure = move |task: RunningTask| {
            let counters = runtime.counters(&task.id, task.pid);
            (task, counters)
        };
        blocking(move || running.into_iter().map(measure).collect()).await
    }

    /// Removes all containers of the owner, with their logs.
    pub async fn remove_all(&self) -> Result<(), Error> {
        for container in self.list().await? {
            self.remove(&container.id).await?;
            self.remove_logs(&container.id).await?;
        }
        Ok(())
    }

    fn runtime_for(&self, id: &str) -> Result<&R, Error> {
        self.owner.check(id)?;
        Ok(&self.runtime)
    }

    fn track(&self, change: impl FnOnce(&TaskEvents)) {
        if let Some(events) = &self.events {
            change(events);
        }
    }
}

/// The parts of [`Containerd`] document these methods.
impl Containers<Containerd> {
    pub(super) async fn reset(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.runtime_for(&config.id)?.reset(config).await
    }

    pub(super) fn write_files(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.runtime_for(&config.id)?.write_files(config)
    }

    pub(super) fn update_files(&self, config: &ContainerConfig) -> Result<(), Error> {
        self.runtime_for(&config.id)?.update_files(config)
    }

    pub(super) fn save_names(
        &self,
        config: &ContainerConfig,
        name: &str,
        image: &str,
        image_id: &str,
    ) -> Result<(), Error> {
        self.runtime_for(&config.id)?.stdio.save_names(config, name, image, image_id)
    }

    pub(super) async fn pause(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.control.pause(id).await
    }

    pub(super) async fn resume(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.control.resume(id).await
    }

    pub(super) async fn is_paused(&self, id: &str) -> Result<bool, Error> {
        self.runtime_for(id)?.inventory.is_paused(id).await
    }

    pub(super) async fn set_resources(&self, id: &str, resources: &Resources) -> Result<(), Error> {
        self.runtime_for(id)?.control.set_resources(id, resources).await
    }

    pub(super) async fn remove_host_mounts(&self, id: &str) -> Result<(), Error> {
        self.runtime_for(id)?.mounts.remove_host_mounts(id).await
    }
}
