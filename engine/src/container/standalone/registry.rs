//! The containers in memory, by id and by name.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard, watch};

use crate::container::{Container, Error, Status};

#[derive(Default)]
pub(super) struct Registry {
    entries: BTreeMap<String, Arc<Entry>>,
    /// The id for each name. A container that is being created has its name already.
    names: HashMap<String, String>,
}

pub(super) struct Entry {
    pub id: String,
    container: watch::Sender<Container>,
    progress: Mutex<Progress>,
    /// The ids of the containers that run in this one's sandbox, its own included.
    pub sandbox_users: Mutex<BTreeSet<String>>,
    /// The ids of the containers that have this one's address in their `/etc/hosts`.
    pub linked_by: parking_lot::Mutex<BTreeSet<String>>,
}

/// The state that operations on one container share. Each operation holds its lock.
#[derive(Default)]
pub(super) struct Progress {
    /// The runtime has the container as it was just created, so a start need not write its specification again.
    pub is_unchanged: bool,
    /// The number of restarts by users that are in progress. `--rm` does not apply to their stops.
    pub restarts_in_progress: usize,
    /// The number of runs in a row that were short.
    pub short_runs: u32,
}

impl Registry {
    pub fn get(&self, id: &str) -> Option<Arc<Entry>> {
        self.entries.get(id).cloned()
    }

    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    pub fn find(&self, wanted: &str) -> Result<&Arc<Entry>, Error> {
        let named = || self.entries.get(self.names.get(wanted.trim_start_matches('/'))?);
        if let Some(entry) = self.entries.get(wanted).or_else(named) {
            return Ok(entry);
        }
        let from = self.entries.range(wanted.to_owned()..);
        let mut matches = from.take_while(|(id, _)| !wanted.is_empty() && id.starts_with(wanted));
        match (matches.next(), matches.next()) {
            (Some((_, entry)), None) => Ok(entry),
            (Some(_), Some(_)) => Err(Error::Ambiguous(wanted.to_owned())),
            (None, _) => Err(Error::NotFound(wanted.to_owned())),
        }
    }

    pub fn reserve_name(&mut self, name: &str, id: &str) -> Result<(), Error> {
        if let Some(holder) = self.names.get(name) {
            return Err(Error::NameInUse { name: name.to_owned(), holder: holder.clone() });
        }
        self.names.insert(name.to_owned(), id.to_owned());
        Ok(())
    }

    pub fn release_name(&mut self, name: &str) {
        self.names.remove(name);
    }

    pub fn insert(&mut self, container: Container, progress: Progress) -> Arc<Entry> {
        self.names.insert(container.name.clone(), container.id.clone());
        let entry = Arc::new(Entry {
            id: container.id.clone(),
            container: watch::Sender::new(container),
            progress: Mutex::new(progress),
            sandbox_users: Mutex::default(),
            linked_by: parking_lot::Mutex::default(),
        });
        self.entries.insert(entry.id.clone(), entry.clone());
        entry
    }

    pub fn remove(&mut self, container: &Container) {
        self.names.remove(&container.name);
        self.entries.remove(&container.id);
    }
}

impl Entry {
    pub fn get(&self) -> Container {
        self.container.borrow().clone()
    }

    pub fn status(&self) -> Status {
        self.container.borrow().state.status
    }

    pub fn name(&self) -> String {
        self.container.borrow().name.clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Container> {
        self.container.subscribe()
    }

    pub fn modify(&self, change: impl FnOnce(&mut Container)) {
        self.container.send_modify(change);
    }

    /// Waits until no other change is in progress. Fails if the container can only be removed by then.
    pub async fn lock(&self) -> Result<MutexGuard<'_, Progress>, Error> {
        let progress = self.lock_in_any_status().await;
        match self.status() {
            Status::Removed => Err(Error::NotFound(self.name())),
            Status::Removing | Status::Dead => Err(Error::Removing(self.name())),
            _ => Ok(progress),
        }
    }

    pub async fn lock_in_any_status(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().await
    }

    /// Returns when more than `exits` runs have ended.
    pub async fn exited_after(&self, exits: u64) {
        // The sender lives as long as `self`.
        let _ = self.subscribe().wait_for(|container| container.state.exits > exits).await;
    }
}
