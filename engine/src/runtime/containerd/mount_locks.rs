//! Lets one caller at a time mount the file system of a container, since an overlay must not be mounted twice.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

#[derive(Default)]
pub(super) struct MountLocks(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl MountLocks {
    pub(super) async fn lock(&self, container: &str) -> OwnedMutexGuard<()> {
        self.of(container).lock_owned().await
    }

    fn of(&self, container: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(container).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(container.to_owned(), Arc::downgrade(&lock));
        lock
    }
}
