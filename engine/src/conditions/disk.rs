//! Probes the file system with the data root. Each call may block for as long as the disk stalls.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;

use nix::errno::Errno;
use nix::sys::statvfs::statvfs;

use super::state::Reading;

const PROBE_FILE: &str = "disk-probe";

pub(super) struct Space {
    pub bytes: Reading,
    pub inodes: Reading,
}

impl Space {
    /// The blocks that are reserved for root do not count as free, since most tasks cannot use them.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let disk = statvfs(directory)?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        Ok(Self {
            bytes: Reading::Supply { free: bytes(disk.blocks_available()), total: bytes(disk.blocks()) },
            inodes: Reading::Supply { free: disk.files_available(), total: disk.files() },
        })
    }
}

/// Waits while the file system is frozen, and fails if it is read-only.
pub(super) fn open_probe(data_root: &Path) -> io::Result<File> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(data_root.join(PROBE_FILE))?;
    // Recent kernels open an existing file without waiting for the thaw. An empty write waits, and changes
    // nothing.
    file.write_at(&[], 0)?;
    Ok(file)
}

/// Waits until the device has taken a write.
pub(super) fn sync(probe: &File) -> io::Result<()> {
    probe.write_all_at(b"\n", 0)?;
    probe.sync_data()
}

/// Other errors, such as a lack of space or of file descriptors, do not mean that the disk is broken.
pub(super) fn reading_of(probed: &io::Result<()>) -> Reading {
    match probed.as_ref().err().and_then(io::Error::raw_os_error).map(Errno::from_raw) {
        Some(Errno::EIO | Errno::EROFS | Errno::EUCLEAN) => Reading::Failed,
        _ => Reading::Passed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broken_or_read_only_file_system_has_disk_errors() {
        let is_broken = |errno: Errno| matches!(reading_of(&Err(errno.into())), Reading::Failed);

        assert_eq!([Errno::EIO, Errno::EROFS, Errno::EUCLEAN].map(is_broken), [true; 3]);
        assert_eq!([Errno::ENOSPC, Errno::EDQUOT, Errno::EMFILE].map(is_broken), [false; 3]);
    }
}
