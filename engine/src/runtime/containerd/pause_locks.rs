//! Keeps a container from being paused while a further process starts in it.
//!
//! The pause would freeze the half-started process. containerd 1.6's shim then waits for it, and answers no other
//! request, so nobody could resume the container.

use lock_map::{LockMap, LockMapValue};
use tokio::sync::RwLock;

#[derive(Default)]
pub(super) struct PauseLocks(LockMap<String, PauseLock>);

#[derive(Default)]
struct PauseLock(RwLock<()>);

impl LockMapValue for PauseLock {
    fn is_empty(&self) -> bool {
        true
    }
}

impl PauseLocks {
    /// Starts do not wait for each other.
    pub(super) async fn starting<T>(&self, container: &str, start: impl Future<Output = T>) -> T {
        let lock = self.0.get(&container.to_owned());
        let _shared = lock.0.read().await;
        start.await
    }

    pub(super) async fn pausing<T>(&self, container: &str, pause: impl Future<Output = T>) -> T {
        let lock = self.0.get(&container.to_owned());
        let _exclusive = lock.0.write().await;
        pause.await
    }
}
