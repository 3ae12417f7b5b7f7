//! The mounts that the node has for one container: the tmpfs with its secrets, a shareable `/dev/shm`, and the parts of volumes and of
//! the node that it sees.
//!
//! They are the entries of `<exec-root>/mounts/<id>`. The directory is made before them and removed after them, so it shows what a
//! crash has left. Nothing in it is ever deleted recursively, since that could reach the files of a volume.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use lock_map::KeyedLocks;
use nix::mount::{MntFlags, umount2};

use crate::Error;
use crate::blocking::blocking;

pub(super) struct HostMounts {
    root: PathBuf,
    locks: KeyedLocks,
}

impl HostMounts {
    pub(super) fn new(exec_root: &Path) -> Self {
        Self { root: exec_root.join("mounts"), locks: KeyedLocks::default() }
    }

    pub(super) fn directory(&self, id: &str) -> PathBuf {
        self.root.join(id)
    }

    /// The containers that have mounts.
    pub(super) fn containers(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// Calls `work` with the container's directory. If the caller is cancelled, a removal waits for it.
    pub(super) async fn add<T: Send + 'static>(
        &self,
        id: &str,
        work: impl FnOnce(&Path) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (directory, lock) = (self.directory(id), self.locks.lock(id).await);
        blocking(move || {
            let _lock = lock;
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            created.map_err(Error::io("create", &directory))?;
            work(&directory)
        })
        .await
    }

    /// Succeeds if the container has none.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        let (directory, lock) = (self.directory(id), self.locks.lock(id).await);
        if !directory.exists() {
            return Ok(());
        }
        failpoint::reached("mounts: remove");
        blocking(move || {
            let _lock = lock;
            let entries = fs::read_dir(&directory).map_err(Error::io("read", &directory))?;
            entries.flatten().try_for_each(|entry| remove_mount_point(&entry.path()))?;
            fs::remove_dir(&directory).map_err(Error::io("remove", directory))
        })
        .await
    }
}

/// The removal of the mount point also ends the copies of the mount in containers that see the node's root directory.
pub(super) fn remove_mount_point(path: &Path) -> Result<(), Error> {
    while umount2(path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW).is_ok() {}
    let removed = fs::remove_dir(path).or_else(|error: io::Error| match error.kind() {
        ErrorKind::NotFound => Ok(()),
        ErrorKind::NotADirectory => fs::remove_file(path),
        _ => Err(error),
    });
    removed.map_err(Error::io("unmount", path))
}
