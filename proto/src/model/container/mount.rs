//! The mounts of a container.

use super::selinux::Relabel;
use crate::model::labels::Labels;
use crate::model::meta::Driver;

/// Only the options for its `kind` have an effect. Released clients send others too, so they are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    pub kind: MountType,
    /// A path of the node, or the name of a volume. A volume without a name belongs to the slot. May contain
    /// placeholders.
    pub source: String,
    /// A path in the container. May contain placeholders.
    pub target: String,
    pub read_only: bool,
    pub consistency: Consistency,
    pub relabel: Relabel,
    pub bind: Option<BindOptions>,
    pub volume: Option<VolumeOptions>,
    pub tmpfs: Option<TmpfsOptions>,
}

/// The label by which users choose whether tasks return to the node of a volume. On a service, it is about its
/// host paths and unnamed volumes.
pub const AFFINITY_LABEL: &str = "swarmd.affinity";
/// The label of a volume whose files are the layer of this image, because they are too large for a config.
pub const FILES_IMAGE_LABEL: &str = "swarmd.files-image";
/// Beside it, a digest that stays the same as long as those files mean the same.
pub const FILES_DIGEST_LABEL: &str = "swarmd.files-digest";
/// Also beside it, the name of the folder, if that is read-only and has files that Git does not track.
pub const FILES_UNTRACKED_LABEL: &str = "swarmd.files-untracked";

impl Mount {
    pub fn volume_label(&self, name: &str) -> Option<&str> {
        self.volume.as_ref()?.labels.get(name).map(String::as_str)
    }

    /// Returns whether the source is the same for all tasks.
    pub fn has_plain_name(&self) -> bool {
        !self.source.is_empty() && !self.source.contains("{{")
    }

    /// The path on the node of a bind mount, or of a volume that binds one.
    pub fn host_path(&self) -> Option<&str> {
        if self.kind == MountType::Bind {
            return Some(&self.source);
        }
        let binds =
            self.local_option("o")?.split(',').any(|option| ["bind", "rbind"].contains(&option.trim()));
        self.local_option("device").filter(|_| binds)
    }

    /// Returns whether this gives the container the API of its node.
    pub fn is_docker_socket(&self) -> bool {
        self.kind == MountType::Bind && self.source.ends_with("/docker.sock")
    }

    /// Returns whether this is a volume whose files are in the memory of its node.
    pub fn is_volume_in_memory(&self) -> bool {
        self.local_option("type") == Some("tmpfs")
    }

    fn local_option(&self, name: &str) -> Option<&str> {
        let local = self.volume_driver().filter(|driver| matches!(driver.name.as_str(), "" | "local"))?;
        local.options.get(name).map(String::as_str)
    }

    pub fn affinity_label(&self) -> Option<&str> {
        self.volume_label(AFFINITY_LABEL)
    }

    /// Returns whether the mount says that it holds nothing that would be missed.
    pub fn is_disposable(&self) -> bool {
        self.affinity_label() == Some("none")
    }

    /// Returns whether a volume is a directory of its node, and neither a device nor a plugin's.
    pub fn is_on_disk_of_node(&self) -> bool {
        self.volume_driver().is_none_or(|driver| {
            matches!(driver.name.as_str(), "" | "local") && !driver.options.contains_key("device")
        })
    }

    /// The name of the volume's plugin.
    pub fn plugin(&self) -> Option<&str> {
        self.volume_driver().map(|driver| driver.name.as_str()).filter(|name| !matches!(*name, "" | "local"))
    }

    /// Returns whether this is a volume of a plugin, a file server or a device, which other nodes may reach too.
    pub fn may_be_shared(&self) -> bool {
        !self.is_on_disk_of_node() && self.host_path().is_none() && !self.is_volume_in_memory()
    }

    /// Returns `None` if this is no volume, or if it names neither a driver nor its options.
    pub fn volume_driver(&self) -> Option<&Driver> {
        self.volume.as_ref().filter(|_| self.kind == MountType::Volume)?.driver.as_ref()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MountType {
    #[default]
    Bind,
    Volume,
    Tmpfs,
}

/// Has an effect only on Docker Desktop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    #[default]
    Default,
    Consistent,
    Cached,
    Delegated,
    Unknown(i32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BindOptions {
    pub propagation: Propagation,
    /// Excludes the mounts below the source.
    pub non_recursive: bool,
    /// Creates the source if it does not exist.
    pub create_source: bool,
    /// `read_only` does not apply to the mounts below the source.
    pub read_only_non_recursive: bool,
    /// The task fails unless `read_only` applies to the mounts below the source.
    pub read_only_force_recursive: bool,
}

/// Mount propagation decides whether later mounts pass between host and container: see mount_namespaces(7).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Propagation {
    #[default]
    Rprivate,
    Private,
    Rshared,
    Shared,
    Rslave,
    Slave,
    Unknown(i32),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeOptions {
    /// The image's files at the target are not copied into an empty volume.
    pub no_copy: bool,
    pub labels: Labels,
    pub driver: Option<Driver>,
    /// A relative path inside the volume; empty: the whole volume.
    pub subpath: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TmpfsOptions {
    /// 0: half of the machine's memory.
    pub size_bytes: u64,
    /// Permission bits; 0: `0o1777`.
    pub mode: u32,
    /// Further mount options, separated by commas.
    pub options: String,
}
