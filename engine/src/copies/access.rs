//! Lends the files of a side copy to another program, such as restic.

use std::path::Path;
use std::time::SystemTime;

use proto::copy::SideCopyState;

use super::claims::Claim;
use super::live::Live;
use super::store::{self, Generation, Stored};
use super::{Copies, Error, SideCopyRef};
use crate::blocking::blocking;

/// No command changes the side copy while this exists.
pub struct Access {
    stored: Stored,
    generation: u64,
    claim: Claim,
}

impl Copies {
    /// Fails unless the side copy is complete.
    pub async fn read(&self, copy: &SideCopyRef) -> Result<Access, Error> {
        let claim = self.claims.take([copy.key()]).await;
        let copy = copy.clone();
        self.on_thread(move |copies| {
            let mut stored = copies.store.find(&copy)?.ok_or_else(|| copy.missing())?;
            let generation = stored.settle()?.number;
            Ok(Access { stored, generation, claim })
        })
        .await
    }

    /// Provides an empty side copy with room for `size_bytes`. [`Access::seal`] completes it.
    pub async fn fill(&self, copy: &SideCopyRef, size_bytes: u64) -> Result<Access, Error> {
        let claim = self.claims.take([copy.key()]).await;
        let copy = copy.clone();
        self.on_thread(move |copies| {
            let live = Live::locate(copies.runtime.volumes(), &copy.volume)?;
            live.check_swappable()?;
            copies.renames.finish_pending()?;
            copies.store.remove(&copy)?;

            live.require_room(size_bytes)?;
            Ok(Access { stored: copies.store.ensure(&copy, &live)?, generation: 0, claim })
        })
        .await
    }
}

impl Access {
    /// The volume's files, within the [`folder`](Self::folder).
    pub const DATA: &str = store::DATA;
    /// The volume's labels and merge state. A filled copy may lack them.
    pub const META: &str = store::META;

    pub fn folder(&self) -> &Path {
        &self.stored.folder
    }

    /// 0 while the side copy is being filled.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns when a newer command waits for the side copy.
    pub async fn superseded(&self) {
        self.claim.cancel.cancelled().await;
    }

    /// Syncs the files, and makes them a generation that can be activated.
    pub async fn seal(self, generation: u64, taken_at: SystemTime) -> Result<SideCopyState, Error> {
        let Self { mut stored, claim, .. } = self;
        blocking(move || {
            let _claim = claim;
            let trees = [store::DATA, store::META_FOLDER, store::META].map(|name| stored.folder.join(name));
            if !stored.folder.join(store::DATA).is_dir() || trees.iter().any(|tree| tree.is_symlink()) {
                return Err(stored.copy().missing());
            }

            let generation = Generation { number: generation, taken_at }.for_tree();
            stored.open()?.iter_mut().try_for_each(|tree| tree.seal(&generation))?;
            Ok(stored.measured_state())
        })
        .await
    }
}
