//! Notices that the binary of a running containerd has been replaced.
//!
//! containerd starts the shim that is installed now, and cannot talk to one of a later release.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::program::find_program;

/// The file that the PATH has for containerd at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Binary {
    pub path: PathBuf,
    device: u64,
    inode: u64,
    /// A new file may get the inode of a deleted one.
    modified: (i64, i64),
}

impl Binary {
    /// `None` if there is none, as in the middle of an upgrade.
    pub(super) fn installed() -> Option<Self> {
        Self::at(&find_program("containerd")?)
    }

    fn at(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok()?;
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        Some(Self { path: path.into(), device: metadata.dev(), inode: metadata.ino(), modified })
    }

    /// The binary of an adopted process. `None` if it was replaced while no swarmd ran.
    pub(super) fn of_process(pid: u32) -> Option<Self> {
        let executable = std::fs::read_link(format!("/proc/{pid}/exe")).ok()?;
        let is_deleted = executable.as_os_str().as_encoded_bytes().ends_with(b" (deleted)");
        Self::installed().filter(|_| !is_deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_counts_even_behind_a_symlink() {
        let folder = tempfile::tempdir().unwrap();
        let [link, file, new] = ["link", "file", "new"].map(|name| folder.path().join(name));
        std::fs::write(&file, "1.6").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let before = Binary::at(&link).unwrap();
        assert_eq!(Binary::at(&link).unwrap(), before);

        std::fs::write(&new, "1.7").unwrap();
        std::fs::rename(&new, &file).unwrap();
        assert_ne!(Binary::at(&link).unwrap(), before);
    }
}
