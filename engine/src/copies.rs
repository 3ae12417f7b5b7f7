//! Point-in-time copies of this node's volumes and host paths. See `docs/internals/volume-copies.md`.
//!
//! `tree-copy` copies the files. This module makes the containers stand still, keeps the side copies, and
//! swaps them with the live data. Its caller chooses the groups and the ids, and brings the streams.
//!
//! Each command runs on a thread of its own, so dropping its future skips no thaw and no hook.
//!
//! Invariant: live data is only ever read or renamed.

mod access;
mod claims;
mod error;
mod group;
mod history;
mod hooks;
mod inspect;
mod job;
mod legacy;
mod live;
mod machine;
mod metadata;
mod receive;
mod refs;
mod renames;
mod send;
mod store;
mod stream;
mod swap;

use std::sync::Arc;

use proto::with_causes;

pub use access::Access;
pub use error::Error;
pub use inspect::Inspection;
pub use job::Job;
pub(crate) use live::activation_epoch;
pub(crate) use machine::Machine;
pub use refs::{SideCopyRef, VolumeRef};
pub use send::{CopyRequest, LastPass};
pub use stream::Stream;
pub use swap::{Activation, Retirement};
pub use tree_copy::{Mode as ReceiveMode, Retention};

use crate::blocking::blocking;
use crate::runtime::containerd::Containerd;
use crate::volume::COPIES;
use claims::Claims;
use hooks::Hooks;
use renames::RenameLog;
use store::Store;

/// A handle; all clones share the same side copies.
#[derive(Clone)]
pub struct Copies {
    runtime: Arc<dyn Machine>,
    store: Store,
    claims: Arc<Claims>,
    hooks: Arc<Hooks>,
    renames: Arc<RenameLog>,
}

impl Copies {
    /// Finishes a swap that a crash has interrupted, so it must return before any container starts.
    pub async fn open(runtime: Arc<Containerd>) -> Self {
        Self::open_on(runtime).await
    }

    pub(crate) async fn open_on(runtime: Arc<dyn Machine>) -> Self {
        let root = runtime.volumes().root().join(COPIES);
        let copies = Self {
            hooks: Arc::new(Hooks::new(runtime.clone(), root.join("hooks"))),
            renames: Arc::new(RenameLog::new(root.join("renames"))),
            store: Store::new(root),
            claims: Arc::default(),
            runtime,
        };

        if let Err(error) = copies.on_thread(|copies| copies.renames.finish_pending()).await {
            tracing::error!(error = with_causes(&error), "cannot finish a swap of volumes");
        }
        copies
    }

    /// Runs the closing hooks that a failure or a restart has left. It sleeps while there are none.
    pub async fn run_pending_hooks(&self) -> std::convert::Infallible {
        self.hooks.run_pending().await
    }

    /// Succeeds if there is no such side copy.
    pub async fn remove(&self, copy: &SideCopyRef) -> Result<(), Error> {
        let claim = self.claims.take([copy.key()]).await;
        let copy = copy.clone();
        self.on_thread(move |copies| {
            let _claim = claim;
            // Half-way through a swap, a side copy's folder may hold live data.
            copies.renames.finish_pending()?;
            copies.store.remove(&copy)
        })
        .await
    }

    async fn on_thread<T: Send + 'static>(&self, work: impl FnOnce(&Self) -> T + Send + 'static) -> T {
        let copies = self.clone();
        blocking(move || work(&copies)).await
    }
}
