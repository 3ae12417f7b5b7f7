//! Keeps containers from changing their state while the data that they mount is copied or replaced.
//!
//! Each start, exec, upload, pause and stop first gets a [`Permit`]. While no barrier is up, that costs one
//! uncontended lock.
//!
//! Invariant: once [`Barriers::raise`] has returned, no container behind the barrier has or gets a permit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use lock_map::{LockMap, LockMapEntry, LockMapValue};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, watch};

use super::data_users::{DataUser, Scope};
use super::inventory::Inventory;
use crate::Error;

pub struct Barriers {
    inventory: Arc<Inventory>,
    raised: watch::Sender<Vec<Arc<Scope>>>,
    gates: LockMap<String, Gate>,
}

#[derive(Default)]
struct Gate {
    permits: Arc<RwLock<()>>,
    /// The number of barriers that have closed this gate.
    closings: AtomicU64,
}

impl LockMapValue for Gate {
    fn is_empty(&self) -> bool {
        true
    }
}

/// Its holder must not ask for a second one, since a barrier may wait for the first.
pub(crate) struct Permit {
    _shared: OwnedRwLockReadGuard<()>,
    _gate: LockMapEntry<String, Gate>,
}

/// Dropping it lowers the barrier.
pub(crate) struct Barrier {
    /// The containers behind it that use the data now.
    pub users: Vec<DataUser>,
    scope: Arc<Scope>,
    raised: watch::Sender<Vec<Arc<Scope>>>,
}

impl Barriers {
    pub(super) fn new(inventory: Arc<Inventory>) -> Self {
        Self { inventory, raised: watch::Sender::default(), gates: LockMap::default() }
    }

    /// Waits until the container is behind no barrier.
    pub(crate) async fn permit(&self, id: &str) -> Result<Permit, Error> {
        let gate = self.gates.get(&id.to_owned());
        let mut raised = self.raised.subscribe();
        loop {
            let shared = gate.permits.clone().read_owned().await;
            let scopes = raised.borrow_and_update().clone();
            if scopes.is_empty() || !Box::pin(self.inventory.is_in_any(id, &scopes)).await? {
                return Ok(Permit { _shared: shared, _gate: gate });
            }

            drop(shared);
            raised.changed().await.expect("`self` has a sender");
        }
    }

    /// Waits for the barriers around the same data, and for the permits that were given before.
    pub(crate) async fn raise(&self, scope: Scope) -> Result<Barrier, Error> {
        let scope = Arc::new(scope);
        let add_if_free = |raised: &mut Vec<Arc<Scope>>| {
            let is_free = !raised.iter().any(|other| other.overlaps(&scope));
            raised.extend(is_free.then(|| scope.clone()));
            is_free
        };
        let mut changes = self.raised.subscribe();
        while !self.raised.send_if_modified(add_if_free) {
            changes.changed().await.expect("`self` has a sender");
        }
        let mut barrier = Barrier { users: Vec::new(), scope, raised: self.raised.clone() };

        for user in self.inventory.data_users(&barrier.scope).await? {
            let gate = self.gates.get(&user.id);
            drop(gate.permits.write().await);
            gate.closings.fetch_add(1, Ordering::Relaxed);

            // A start may have finished since the list was read.
            let user = DataUser { is_running: self.inventory.is_running(&user.id).await?, ..user };
            barrier.users.extend(user.is_active().then_some(user));
        }
        Ok(barrier)
    }

    /// Returns a function that tells whether a barrier has gone up around the container since this call.
    pub(super) fn observe(&self, id: &str) -> impl Fn() -> bool + use<> {
        let gate = self.gates.get(&id.to_owned());
        let before = gate.closings.load(Ordering::Relaxed);
        move || gate.closings.load(Ordering::Relaxed) != before
    }
}

#[cfg(any(test, feature = "fake"))]
impl Barrier {
    /// A barrier that holds no container back.
    pub(crate) fn open(scope: Scope, users: Vec<DataUser>) -> Self {
        Self { users, scope: Arc::new(scope), raised: watch::Sender::default() }
    }
}

impl Drop for Barrier {
    fn drop(&mut self) {
        self.raised.send_modify(|raised| raised.retain(|scope| !Arc::ptr_eq(scope, &self.scope)));
    }
}
