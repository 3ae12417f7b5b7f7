//! Gives each side copy to one command at a time, and prefers the newest.
//!
//! A leader repeats a command when it loses the tunnel, which the node may not have noticed yet.

use std::collections::BTreeSet;
use std::sync::Arc;

use lock_map::{LockMap, LockMapEntry, LockMapValue};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(super) struct Claims(LockMap<String, Slot>);

#[derive(Default)]
struct Slot {
    newest: Mutex<CancellationToken>,
    lock: Arc<tokio::sync::Mutex<()>>,
}

impl LockMapValue for Slot {
    fn is_empty(&self) -> bool {
        true
    }
}

/// Dropping it lets the next command begin.
pub(super) struct Claim {
    /// Fires when a newer command wants one of the keys.
    pub cancel: CancellationToken,
    _guards: Vec<(OwnedMutexGuard<()>, LockMapEntry<String, Slot>)>,
}

impl Claims {
    /// Cancels the commands that have one of the keys, and waits for their end.
    pub async fn take(&self, keys: impl Into<BTreeSet<String>>) -> Claim {
        self.take_for(keys.into(), CancellationToken::new()).await
    }

    /// Like [`take`](Self::take), for a command that has a token already.
    pub async fn take_for(&self, keys: BTreeSet<String>, cancel: CancellationToken) -> Claim {
        let mut guards = Vec::new();
        // All commands lock in the same order, so none waits for another in a circle.
        for key in keys {
            let slot = self.0.get(&key);
            std::mem::replace(&mut *slot.newest.lock(), cancel.clone()).cancel();
            guards.push((slot.lock.clone().lock_owned().await, slot));
        }
        Claim { cancel, _guards: guards }
    }
}
