//! Lets [`copies`](crate::copies) replace the directory of a volume.

use std::collections::BTreeMap;
use std::path::Path;

use lock_map::KeyGuard;

use super::directory::Directory;
use super::{DRIVER, Error, Volume, Volumes};

/// Nobody else changes the volume while this exists. Dropping it publishes a creation or removal.
pub(crate) struct SwapLock<'a> {
    volumes: &'a Volumes,
    name: &'a str,
    existed: bool,
    _guard: KeyGuard,
}

impl Volumes {
    /// The volume as this node has recorded it. It blocks, and asks no plugin.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Volume>, Error> {
        match Directory::new(&self.root, name)?.read() {
            Err(Error::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Writes the directory of a plain volume to `path`, without the directory for its files.
    pub(crate) fn stage(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        path: &Path,
    ) -> Result<(), Error> {
        Directory::new(&self.root, name)?.stage(labels, path).map_err(Error::io("create", path))
    }

    pub(crate) async fn lock_for_swap<'a>(&'a self, name: &'a str) -> SwapLock<'a> {
        let guard = self.locks.lock(name).await;
        SwapLock { volumes: self, name, existed: self.root.join(name).exists(), _guard: guard }
    }
}

impl Drop for SwapLock<'_> {
    fn drop(&mut self) {
        let exists = self.volumes.root.join(self.name).exists();
        if exists != self.existed {
            self.volumes.publish(if exists { "create" } else { "destroy" }, self.name, DRIVER, None);
        }
    }
}
