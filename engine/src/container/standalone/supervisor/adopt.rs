//! Takes over the containers of an earlier process. Those that run are not touched.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use proto::with_causes;

use super::{Supervisor, begin_run, unknown_exit};
use crate::Owner;
use crate::container::standalone::registry::{Entry, Progress};
use crate::container::standalone::warn_if_failed;
use crate::container::{Container, Error, Status};
use crate::runtime::{self, Started};

impl Supervisor {
    pub(in crate::container::standalone) async fn adopt(&self, data_root: &Path) -> Result<(), Error> {
        let (known, entries) = self.load()?;
        let states = self.runtime.list().await?.into_iter();
        let statuses: HashMap<_, _> = states.map(|state| (state.id, state.status)).collect();
        let mut present = ids_with_files(data_root);
        present.extend(statuses.keys().cloned());
        for stray in present.difference(&known) {
            warn_if_failed(stray, "remove a container without a record", self.remove_stray(stray).await);
        }
        self.mounts.volumes.adopt_holders(Owner::User, &known).await?;
        let runs = |id: &String| matches!(statuses.get(id), Some(runtime::Status::Running { .. }));
        // The sandbox of a container whose record is damaged stays too.
        let mut sandboxes =
            BTreeSet::from_iter(known.iter().filter(|id| runs(id) && self.store.entry(id).is_err()).cloned());
        for entry in entries.iter().filter(|entry| runs(&entry.id)) {
            if let Ok(owner) = self.store.entry(entry.get().sandbox_owner()) {
                owner.sandbox_users.lock().await.insert(entry.id.clone());
                sandboxes.insert(owner.id.clone());
            }
        }
        self.sandboxes.networks.adopt(&known, &sandboxes).await;
        for entry in entries {
            let mut progress = entry.lock_in_any_status().await;
            match statuses.get(&entry.id) {
                Some(&runtime::Status::Running { pid }) => self.adopt_running(&entry, pid).await,
                status => self.adopt_ended(&entry, &mut progress, status).await,
            }
        }
        Ok(())
    }

    /// Returns the ids of all records, and the containers of those that can be read.
    fn load(&self) -> Result<(BTreeSet<String>, Vec<Arc<Entry>>), Error> {
        let (mut known, mut entries) = (BTreeSet::new(), Vec::new());
        for (id, record) in self.store.records.load::<Container>()? {
            match record {
                Ok(container) => {
                    self.images.add_user(&container.spec.image_id, &id);
                    container.spec.volumes().for_each(|name| self.mounts.volumes.add_user(name, &id));
                    entries.push(self.store.registry.write().insert(container, Progress::default()));
                }
                Err(error) => tracing::error!(
                    error = with_causes(&error),
                    "a container is left as it is; delete its record and restart swarmd to remove it"
                ),
            }
            known.insert(id);
        }
        Ok((known, entries))
    }

    async fn remove_stray(&self, id: &str) -> Result<(), crate::Error> {
        self.runtime.remove(id).await?;
        self.runtime.remove_logs(id).await
    }

    /// The record may be behind the runtime by the one change during which the earlier process was killed.
    async fn adopt_running(&self, entry: &Arc<Entry>, pid: u32) {
        let (container, runtime) = (entry.get(), &self.runtime);
        if !container.state.status.has_process() {
            let is_checked = runtime.health_check(&entry.id).await.is_ok_and(|check| check.is_some());
            let started = Started { pid, is_checked };
            self.store
                .note(entry, |state| begin_run(state, started, SystemTime::now(), state.restarts))
                .await;
        }
        let status = if runtime.is_paused(&entry.id).await.unwrap_or(false) {
            Status::Paused
        } else {
            Status::Running
        };
        entry.modify(|container| container.state.status = status);
        warn_if_failed(&entry.id, "adopt a container's volumes", self.mounts.mount_volumes(&container).await);
        self.sandboxes.remember_links(&container);
        self.supervise(entry.clone());
    }

    async fn adopt_ended(
        &self,
        entry: &Arc<Entry>,
        progress: &mut Progress,
        status: Option<&runtime::Status>,
    ) {
        let exit = match (entry.status(), status) {
            // The runtime frees the processes of a container only when it is waited for.
            (Status::Running | Status::Paused | Status::Created, Some(runtime::Status::Exited(exit))) => {
                Some(self.runtime.watch(&entry.id, &|_| {}).await.unwrap_or_else(|_| exit.clone()))
            }
            (Status::Running | Status::Paused, _) => Some(unknown_exit()),
            _ => None,
        };
        match exit {
            Some(exit) => self.finish_run(entry, progress, &exit).await,
            None => self.release_parts(entry).await,
        }
        let container = entry.get();
        if container.spec.restart.starts_with_daemon(&container.state) {
            // A container that needs another one fails until that one runs, and is tried again.
            entry.modify(|container| {
                (container.state.status, container.state.is_stopped) = (Status::Restarting, false);
            });
            self.restart_later(entry.clone(), progress);
        } else {
            // This includes a container that has never run: its client has lost the connection, and will not start it.
            self.remove_if_wanted(entry, progress).await;
        }
    }
}

/// The runtime's directory of a container is created before containerd knows it, and removed after containerd has forgotten it.
fn ids_with_files(data_root: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(data_root.join("containers")).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|id| Owner::User.has(id))
        .collect()
}
