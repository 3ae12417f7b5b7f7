//! Marks the build cache while it has layers that are only in memory.
//!
//! buildah syncs its lists of layers, but not their files. After a power cut it would build on empty ones.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::name::random_id;
use crate::records;

const PREFIX: &str = "unsynced-";

/// The mark of one build. Dropping it syncs the cache, and then removes the mark.
pub(super) struct Mark(PathBuf);

impl Mark {
    pub(super) fn set(cache: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(cache)?;

        let path = cache.join(format!("{PREFIX}{}", random_id()));
        File::create(&path)?;
        records::sync_name(&path)?;
        Ok(Self(path))
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        // The runtime waits for this before it ends. After an error the mark stays, unless a prune has removed it.
        tokio::task::spawn_blocking(move || {
            failpoint::reached("build: sync cache");
            nix::unistd::syncfs(File::open(&path)?)?;
            fs::remove_file(path)
        });
    }
}

/// Empties a cache that has a mark. No build may be running.
pub(super) fn discard_if_marked(cache: &Path) {
    let mut entries = fs::read_dir(cache).into_iter().flatten().flatten();
    if entries.any(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        match fs::remove_dir_all(cache) {
            Ok(()) => tracing::info!("emptied the build cache after an interrupted build"),
            Err(error) => tracing::warn!(%error, "cannot empty the build cache after an interrupted build"),
        }
    }
}
