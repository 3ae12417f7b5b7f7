//! Gives the folders that the OCI runtime makes in a container their mode and their owner.
//!
//! runc before 1.2 gives a tmpfs the mode of the folder that it covers, and every runtime makes the missing parents of a
//! secret or config for root. Both are corrected when the container has its mounts and its program does not run yet.

use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::fcntl::ResolveFlag;
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use serde::{Deserialize, Serialize};

use super::rootfs::RootFs;
use super::volumes::{open_in, path_of};
use super::{ContainerConfig, Mount, MountKind, SecretFile};
use crate::Error;

/// These folders stay root's, whoever owns the files in them.
const OF_ROOT: [&str; 4] = ["/", "/etc", "/run", "/run/secrets"];

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Folders {
    /// The target and the mode of each tmpfs.
    modes: Vec<(PathBuf, u32)>,
    owned: BTreeSet<OwnedFolder>,
}

/// A new folder in which all files belong to one user.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct OwnedFolder {
    /// `/`, or the target of a tmpfs.
    mount: PathBuf,
    /// Relative to `mount`.
    path: PathBuf,
    uid: u32,
    gid: u32,
}

impl Folders {
    /// `snapshot` names the image's snapshot; it is empty if the image has no layers.
    pub(super) async fn plan(
        config: &ContainerConfig,
        rootfs: &RootFs,
        snapshot: &str,
    ) -> Result<Self, Error> {
        let mode = |mount: &Mount| match &mount.kind {
            MountKind::Tmpfs(options) => Some((mount.target.clone(), options.effective_mode())),
            _ => None,
        };
        let mut owned = parents_of_files(config);
        if !owned.is_empty() && !snapshot.is_empty() {
            let without_those_of_image = move |image: &Path| {
                let exists = |path| open_in(image, path, ResolveFlag::RESOLVE_IN_ROOT).is_ok();
                let is_new =
                    owned.iter().filter(|folder| folder.mount != Path::new("/") || !exists(&folder.path));
                Ok(is_new.cloned().collect())
            };
            owned = rootfs.look(snapshot, without_those_of_image).await?;
        }
        Ok(Self { modes: config.mounts.iter().filter_map(mode).collect(), owned })
    }

    /// `pid` is the process that waits for the start of the container.
    pub(super) fn apply(&self, pid: u32) -> Result<(), Error> {
        let root = PathBuf::from(format!("/proc/{pid}/root"));
        let open = |path: &Path| open_in(&root, path, ResolveFlag::RESOLVE_IN_ROOT);
        for (target, mode) in &self.modes {
            // A link in the image may put the tmpfs below a later mount, which keeps its mode.
            let chmod = |folder: File| match fstatfs(&folder)?.filesystem_type() {
                TMPFS_MAGIC => std::fs::set_permissions(path_of(&folder), Permissions::from_mode(*mode)),
                _ => Ok(()),
            };
            where_possible(open(target).and_then(chmod)).map_err(Error::io("set the mode of", target))?;
        }
        for OwnedFolder { mount, path, uid, gid } in &self.owned {
            // A link must not lead to the files of a volume or of the node.
            let within = ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_XDEV;
            let folder = open(mount).and_then(|mount| open_in(&path_of(&mount), path, within));
            let chown = |folder: File| std::os::unix::fs::chown(path_of(&folder), Some(*uid), Some(*gid));
            where_possible(folder.and_then(chown))
                .map_err(Error::io("set the owner of", mount.join(path)))?;
        }
        Ok(())
    }
}

/// A folder that is read-only, or on another mount than planned, stays as it is.
fn where_possible(changed: io::Result<()>) -> io::Result<()> {
    changed.or_else(|error| match error.kind() {
        ErrorKind::ReadOnlyFilesystem | ErrorKind::CrossesDevices | ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

/// The folders that hold only the secrets and configs of one user, and are neither in a volume nor on the node.
fn parents_of_files(config: &ContainerConfig) -> BTreeSet<OwnedFolder> {
    let owned = |file: &SecretFile, folder: &Path| {
        let mut files = config.secret_files.iter();
        let is_shared = files.any(|other| other.uid != file.uid && other.target.starts_with(folder))
            || config.mounts.iter().any(|mount| mount.target.starts_with(folder));
        if is_shared || OF_ROOT.map(Path::new).contains(&folder) {
            return None;
        }
        let above = config.mounts.iter().filter(|mount| folder.starts_with(&mount.target));
        let mount = match above.max_by_key(|mount| &mount.target) {
            None => PathBuf::from("/"),
            Some(Mount { kind: MountKind::Tmpfs(_), target, .. }) => target.clone(),
            Some(_) => return None,
        };
        let path = folder.strip_prefix(&mount).ok()?.to_owned();
        Some(OwnedFolder { mount, path, uid: file.uid, gid: file.gid })
    };
    let files = config.secret_files.iter().filter(|file| file.uid != 0);
    files
        .flat_map(|file| file.target.ancestors().skip(1).filter_map(move |folder| owned(file, folder)))
        .collect()
}
