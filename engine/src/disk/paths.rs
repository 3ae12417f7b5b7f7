//! Tells whether a path of this machine holds data of its own.

use std::fs;
use std::path::Path;

use proto::volume::holding::Storage;

use crate::volume::mount_table;

/// Projects mount these without `:ro`, although they keep no data there.
const SYSTEM: [&str; 9] = [
    "/dev",
    "/proc",
    "/sys",
    "/run",
    "/var/run",
    "/etc/localtime",
    "/etc/timezone",
    "/usr/share/zoneinfo",
    "/lib/modules",
];
/// The types of file systems that several machines can mount, as the mount table names them.
const SHARED: [&str; 24] = [
    "9p",
    "afs",
    "beegfs",
    "ceph",
    "cifs",
    "gfs2",
    "gpfs",
    "lustre",
    "nfs",
    "nfs4",
    "ocfs2",
    "smb3",
    "virtiofs",
    "fuse.blobfuse2",
    "fuse.ceph-fuse",
    "fuse.gcsfuse",
    "fuse.glusterfs",
    "fuse.juicefs",
    "fuse.mfs",
    "fuse.mfsmount",
    "fuse.rclone",
    "fuse.s3fs",
    "fuse.seaweedfs",
    "fuse.sshfs",
];

/// Returns `None` if the path does not exist.
pub(crate) fn locate(path: &Path) -> Option<Storage> {
    let metadata = path.metadata().ok()?;
    if !metadata.is_dir() && !metadata.is_file() {
        return Some(Storage::System);
    }
    Some(storage(path))
}

/// The storage on which the path is, or would be created.
pub(crate) fn storage(path: &Path) -> Storage {
    if path == Path::new("/") || SYSTEM.iter().any(|system| path.starts_with(system)) {
        return Storage::System;
    }
    let real = path.ancestors().find_map(|existing| existing.canonicalize().ok());
    match real.and_then(|real| mount_table::file_system_of(&real)) {
        Some(file_system) if SHARED.contains(&file_system.as_str()) => Storage::Shared,
        _ => Storage::Disk,
    }
}

pub(crate) fn is_empty(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_none(),
        Err(_) => path.metadata().is_ok_and(|file| file.len() == 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_and_folders_outside_of_the_system_hold_data() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("api.sock");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();

        assert_eq!(locate(folder.path()), Some(Storage::Disk));
        assert_eq!(locate(&folder.path().join("missing")), None);
        for system in [&socket, Path::new("/dev/null"), Path::new("/proc"), Path::new("/")] {
            assert_eq!(locate(system), Some(Storage::System), "{system:?}");
        }
        assert_eq!(storage(Path::new("/var/run/missing.sock")), Storage::System);
    }
}
