//! The containers of users in memory and on disk. Each change is saved before it becomes visible.

use std::sync::Arc;

use parking_lot::RwLock;
use proto::with_causes;

use super::names;
use super::registry::{Entry, Registry};
use crate::container::{Container, Error, State, SwarmTasks};
use crate::events::Events;
use crate::records::Records;

pub(super) struct Store {
    pub records: Records,
    pub registry: RwLock<Registry>,
    pub events: Events,
    pub tasks: SwarmTasks,
}

impl Store {
    /// Finds a container by its id, else by its name, else by the beginning of its id.
    pub(super) fn find(&self, name: &str) -> Result<Container, Error> {
        Ok(self.registry.read().find(name)?.get())
    }

    /// Like [`find`](Self::find), but also finds the containers of tasks.
    pub(super) async fn find_of_any_owner(&self, name: &str) -> Result<Container, Error> {
        match self.find(name) {
            Err(Error::NotFound(_)) => self.tasks.find(name).await,
            found => found,
        }
    }

    pub(super) fn entry(&self, id: &str) -> Result<Arc<Entry>, Error> {
        self.registry.read().get(id).ok_or_else(|| Error::NotFound(id.to_owned()))
    }

    /// Saves a change that a user has asked for, and then makes it visible. The caller holds the container's lock.
    pub(super) async fn commit(&self, entry: &Entry, change: impl Fn(&mut Container)) -> Result<(), Error> {
        let mut changed = entry.get();
        change(&mut changed);
        self.records.save(&entry.id, &changed).await?;
        entry.modify(change);
        Ok(())
    }

    /// Records what has happened. It stays true if the disk is full, so that is only logged.
    pub(super) async fn note(&self, entry: &Entry, change: impl Fn(&mut State)) {
        if let Err(error) = self.commit(entry, |container| change(&mut container.state)).await {
            tracing::warn!(
                container = entry.id,
                error = with_causes(&error),
                "cannot save a container's state"
            );
            entry.modify(|container| change(&mut container.state));
        }
    }

    pub(super) fn publish(&self, entry: &Entry, action: &str, details: &[(&str, String)]) {
        entry.get().events().publish(&self.events, action, details);
    }

    pub(super) fn reserve_name(&self, given: &str, id: &str) -> Result<String, Error> {
        let mut registry = self.registry.write();
        if given.is_empty() {
            let free = (0..).map(names::generate).find(|name| registry.reserve_name(name, id).is_ok());
            return Ok(free.expect("the attempts do not end"));
        }
        let name = names::checked(given)?;
        registry.reserve_name(name, id).map(|()| name.to_owned())
    }
}
