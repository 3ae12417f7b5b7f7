//! The mounts of a container.

use std::collections::BTreeMap;

use crate::model::meta::Driver;

/// Only the options for its `kind` have an effect. Released clients send others too, so they are kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    pub kind: MountType,
    /// A path of the node, or the name of a volume. A volume without a name is removed with its container. May contain
    /// placeholders.
    pub source: String,
    /// A path in the container. May contain placeholders.
    pub target: String,
    pub read_only: bool,
    pub consistency: Consistency,
    pub bind: Option<BindOptions>,
    pub volume: Option<VolumeOptions>,
    pub tmpfs: Option<TmpfsOptions>,
}

/// The label of a volume by which users choose whether tasks return to its node.
pub const AFFINITY_LABEL: &str = "swarmd.affinity";

impl Mount {
    pub fn affinity_label(&self) -> Option<&str> {
        self.volume.as_ref()?.labels.get(AFFINITY_LABEL).map(String::as_str)
    }

    /// Returns whether a volume is a directory of its node, and neither a device nor a plugin's.
    pub fn is_on_disk_of_node(&self) -> bool {
        self.volume_driver().is_none_or(|driver| {
            matches!(driver.name.as_str(), "" | "local") && !driver.options.contains_key("device")
        })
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
    pub labels: BTreeMap<String, String>,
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
