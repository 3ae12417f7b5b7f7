//! Finds the live data of a volume or host path, and decides whether it can be copied and swapped.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use proto::volume::holding::Storage;
use serde::{Deserialize, Serialize};

use super::{Error, VolumeRef};
use crate::disk::paths;
use crate::runtime::selinux::system_paths;
use crate::volume::{COPIES, Volumes, mount_table};

/// The directory for side copies at the top of a file system that does not have the volumes.
const OTHER_AREA: &str = ".swarmd-copies";

/// The place of a volume's live data, which may not exist.
pub(super) struct Live {
    pub volume: VolumeRef,
    /// A directory, or the single file of a host path. The path contains no symlinks.
    pub files: PathBuf,
    /// The directory with what this node knows about the data. A volume's contains `files`.
    pub state: PathBuf,
    /// The directory for its side copies.
    pub area: PathBuf,
    pub labels: BTreeMap<String, String>,
    swap_obstacle: Option<&'static str>,
    /// The device and inode that `files` had.
    identity: Option<(u64, u64)>,
}

/// The side copy from which live data came.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub id: String,
    pub generation: u64,
    pub epoch: u64,
}

impl Origin {
    /// Its name in [`Live::state`].
    pub const FILE: &str = "origin";
}

impl Live {
    /// Fails if no copy could be made of data in this place.
    pub fn locate(volumes: &Volumes, volume: &VolumeRef) -> Result<Self, Error> {
        let mounts = mount_table::read()?;
        let live = match &volume.host_path {
            Some(path) => Self::of_host_path(volumes, volume, path, &mounts)?,
            None => Self::of_volume(volumes, volume, &mounts)?,
        };

        match mounts.iter().find(|point| point.starts_with(&live.files) && **point != live.files) {
            Some(point) => Err(refusal(volume, &format!("a file system is mounted on {}", point.display()))),
            None => Ok(live),
        }
    }

    fn of_volume(volumes: &Volumes, volume: &VolumeRef, mounts: &[PathBuf]) -> Result<Self, Error> {
        let labels = match volumes.read(volume.local_name())? {
            Some(found) if found.has_plugin() => {
                return Err(refusal(volume, "a plugin has its data, so use the tools of that storage"));
            }
            Some(found) if !found.options.is_empty() => {
                return Err(refusal(
                    volume,
                    "it mounts a device or file server, so use the tools of that storage",
                ));
            }
            found => found.map(|found| found.labels).unwrap_or_default(),
        };

        let mountpoint = volumes.mountpoint(volume.local_name());
        let files = resolve(&mountpoint);
        let is_plain = files == mountpoint && top_of(&files, mounts) == top_of(volumes.root(), mounts);
        Ok(Self {
            volume: volume.clone(),
            state: volumes.root().join(volume.local_name()),
            area: volumes.root().join(COPIES),
            swap_obstacle: (!is_plain).then_some("its directory is a symlink or a mount point"),
            identity: identity(&files),
            files,
            labels,
        })
    }

    fn of_host_path(
        volumes: &Volumes,
        volume: &VolumeRef,
        path: &Path,
        mounts: &[PathBuf],
    ) -> Result<Self, Error> {
        let files = resolve_host_path(volume, path)?;
        match paths::locate(&files).unwrap_or_else(|| paths::storage(&files)) {
            Storage::Shared => {
                return Err(refusal(volume, "it is on a file server, so use that server's tools"));
            }
            Storage::System => {
                return Err(refusal(volume, "it is a device, a socket or a part of the system"));
            }
            Storage::Disk if volumes.root().starts_with(&files) || files.starts_with(volumes.root()) => {
                return Err(refusal(volume, "it overlaps the node's directory of volumes"));
            }
            Storage::Disk => {}
        }

        let top = top_of(&files, mounts);
        let swap_obstacle = if top == files {
            Some("it is a mount point or a subvolume; keep the data in a folder below it")
        } else if path.is_symlink() {
            Some("it is a symlink; mount the path that it leads to")
        } else {
            system_paths::is_listed(&files).then_some("the node itself needs this path")
        };
        let area = if swap_obstacle.is_some() || top == top_of(volumes.root(), mounts) {
            volumes.root().join(COPIES)
        } else {
            top.join(OTHER_AREA)
        };

        Ok(Self {
            volume: volume.clone(),
            state: area.join(format!("{}.live", volume.key())),
            labels: BTreeMap::new(),
            identity: identity(&files),
            files,
            area,
            swap_obstacle,
        })
    }

    pub fn is_host_path(&self) -> bool {
        self.volume.host_path.is_some()
    }

    pub fn exists(&self) -> bool {
        self.files.exists()
    }

    pub fn is_empty(&self) -> bool {
        paths::is_empty(&self.files)
    }

    /// Data that was never activated has the default, and so has data whose record is damaged.
    pub fn origin(&self) -> Result<Origin, Error> {
        let path = self.state.join(Origin::FILE);
        match std::fs::read(&path) {
            Ok(text) => Ok(serde_json::from_slice(&text).unwrap_or_default()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Origin::default()),
            Err(error) => Err(Error::io("read", path)(error)),
        }
    }

    /// Fails unless the data exists, and has been neither removed nor replaced since it was located.
    pub fn check_present(&self) -> Result<(), Error> {
        if self.identity.is_some() && self.identity == identity(&self.files) {
            return Ok(());
        }
        Err(Error::Missing { volume: self.volume.name.clone(), path: self.files.clone() })
    }

    pub fn check_swappable(&self) -> Result<(), Error> {
        let Some(reason) = self.swap_obstacle else { return Ok(()) };
        Err(Error::NotSwappable { volume: self.volume.name.clone(), reason: reason.into() })
    }

    /// The room for side copies, less the node's reserve.
    pub fn free_bytes(&self) -> Result<u64, Error> {
        self.require_room(0)
    }

    /// Returns the room that would remain.
    pub fn require_room(&self, bytes: u64) -> Result<u64, Error> {
        Ok(tree_copy::require(self.area.parent().unwrap_or(&self.area), bytes)?)
    }
}

/// The epoch with which the live data was activated, or 0 if it is no activated copy.
pub(crate) fn activation_epoch(volumes: &Volumes, volume: &VolumeRef) -> u64 {
    Live::locate(volumes, volume).and_then(|live| live.origin()).map_or(0, |origin| origin.epoch)
}

pub(super) fn refusal(volume: &VolumeRef, reason: &str) -> Error {
    Error::NotCopyable { volume: volume.name.clone(), reason: reason.into() }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    path.symlink_metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Follows only a symlink in the root directory, such as `/home`. Any other may come from a task that has mounted
/// a folder above it, and that task may be long gone.
fn resolve_host_path(volume: &VolumeRef, path: &Path) -> Result<PathBuf, Error> {
    let mut rest = path.components();
    let first = PathBuf::from_iter(rest.by_ref().take(2));
    let first = first.read_link().map_or(first, |target| Path::new("/").join(target));

    let mut files = PathBuf::new();
    for component in first.components().chain(rest) {
        match component {
            Component::ParentDir => _ = files.pop(),
            name => files.push(name),
        }
        if files.is_symlink() {
            let reason =
                format!("{} is a symlink; if it is yours, mount the path that it leads to", files.display());
            return Err(refusal(volume, &reason));
        }
    }
    Ok(files)
}

/// Follows the symlinks in the part of the path that exists.
fn resolve(path: &Path) -> PathBuf {
    let resolved = path.ancestors().find_map(|existing| {
        let mut resolved = existing.canonicalize().ok()?;
        resolved.extend(path.strip_prefix(existing).ok()?);
        Some(resolved)
    });
    resolved.unwrap_or_else(|| path.to_owned())
}

/// The mount point or btrfs subvolume that contains the path. No rename leads out of it.
fn top_of(path: &Path, mounts: &[PathBuf]) -> PathBuf {
    let device = |path: &Path| identity(path).map(|(device, _)| device);
    let is_top = |path: &&Path| {
        mounts.iter().any(|point| point == path)
            || (path.is_dir() && device(path) != path.parent().and_then(device))
    };
    path.ancestors().find(is_top).unwrap_or(path).to_owned()
}
