//! The containers of this machine's users: their settings, their life from creation to removal, and their restart policies.
//!
//! Each change runs in a task of its own, so a client that goes away interrupts nothing. A lock on each container orders its changes.
//!
//! Invariant: a container exists exactly as long as its record does. The record is written last and removed first, and what a
//! crash leaves without one is removed at the next start.

mod control;
mod create;
mod names;
mod registry;
mod sandboxes;
mod store;
mod supervisor;
mod update;
mod volumes;

use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use proto::with_causes;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use create::NewContainer;
pub use volumes::VolumeMount;

use super::{Container, Containers, Error, SwarmTasks};
use crate::events::Events;
use crate::exec::Processes;
use crate::image::Images;
use crate::network::local::LocalNetworks;
use crate::records::Records;
use crate::runtime::containerd::Containerd;
use crate::volume::Volumes;
use registry::Entry;
use sandboxes::Sandboxes;
use store::Store;
use supervisor::Supervisor;
use volumes::VolumeMounts;

/// The other parts of the engine that a container needs.
pub(crate) struct Parts {
    pub runtime: Containers<Containerd>,
    pub events: Events,
    pub images: Images,
    pub networks: LocalNetworks,
    pub processes: Processes,
    pub tasks: SwarmTasks,
    pub volumes: Volumes,
}

/// The requests of users. A handle; all clones share the same containers. Methods take the full id, which
/// [`find`](Self::find) gives.
#[derive(Clone)]
pub struct UserContainers {
    store: Arc<Store>,
    sandboxes: Arc<Sandboxes>,
    mounts: Arc<VolumeMounts>,
    supervisor: Supervisor,
    runtime: Containers<Containerd>,
    images: Images,
}

impl UserContainers {
    /// Reads what an earlier process has saved, and adopts its containers.
    pub(crate) async fn open(parts: Parts, data_root: &Path) -> Result<Self, Error> {
        let Parts { runtime, events, images, networks, processes, tasks, volumes } = parts;
        let records = Records::open(data_root.join("local/containers"))?.with_spare();
        let store = Arc::new(Store { records, registry: RwLock::default(), events, tasks });
        let sandboxes = Arc::new(Sandboxes { store: store.clone(), networks, runtime: runtime.clone() });
        let mounts = Arc::new(VolumeMounts { volumes, runtime: runtime.clone() });
        let supervisor = Supervisor {
            store: store.clone(),
            sandboxes: sandboxes.clone(),
            mounts: mounts.clone(),
            runtime: runtime.clone(),
            images: images.clone(),
            processes,
            jobs: TaskTracker::new(),
            shutdown: CancellationToken::new(),
            stop: CancellationToken::new(),
        };
        supervisor.adopt(data_root).await?;
        Ok(Self { store, sandboxes, mounts, supervisor, runtime, images })
    }

    /// Finds a container by its id, else by its name, else by the beginning of its id.
    pub fn find(&self, name: &str) -> Result<Container, Error> {
        self.store.find(name)
    }

    /// Like [`find`](Self::find), but also finds the containers of tasks.
    pub async fn find_of_any_owner(&self, name: &str) -> Result<Container, Error> {
        self.store.find_of_any_owner(name).await
    }

    pub fn list(&self) -> Vec<Container> {
        self.store.registry.read().entries().map(|entry| entry.get()).collect()
    }

    /// Follows a container. Its last status is [`Status::Removed`].
    pub fn watch(&self, id: &str) -> Result<watch::Receiver<Container>, Error> {
        Ok(self.store.entry(id)?.subscribe())
    }

    /// Returns once the container's state shows the end of a run that has lost its process. `exits` is the number of runs
    /// that had ended before that one.
    pub async fn exit_recorded(&self, id: &str, exits: u64) {
        let Ok(entry) = self.store.entry(id) else { return };
        // A short run may end before its start is recorded, and a start that fails has no exit.
        drop(entry.lock_in_any_status().await);

        let is_recorded = |now: &Container| now.state.exits > exits || !now.state.status.has_process();
        let _ = entry.subscribe().wait_for(is_recorded).await;
    }

    /// Ends all supervision. The containers keep running, and the next process adopts them.
    pub async fn shutdown(&self) {
        self.supervisor.stop.cancel();
        self.supervisor.jobs.close();
        self.supervisor.jobs.wait().await;
    }

    /// Runs work on one container to its end, even if the caller is dropped.
    async fn operate<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        id: &str,
        work: impl FnOnce(Self, Arc<Entry>) -> F,
    ) -> Result<T, Error> {
        self.supervisor.complete(Box::pin(work(self.clone(), self.store.entry(id)?))).await
    }
}

/// For a step of cleaning up, whose failure must not hide the outcome of the operation.
fn warn_if_failed(id: &str, action: &str, outcome: Result<(), impl std::error::Error + 'static>) {
    if let Err(error) = outcome {
        tracing::warn!(container = id, error = with_causes(&error), "cannot {action}");
    }
}
