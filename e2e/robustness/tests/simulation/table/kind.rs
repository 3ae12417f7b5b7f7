//! The columns of the table: the ways in which a service keeps its files.

use std::path::{Path, PathBuf};

/// No node pulls it, and the process has no network.
pub const IMAGE_WITH_VOLUME: &str = "192.0.2.100:5000/database:1";
pub const DATA_PATH: &str = "/data";
pub const LOCAL_PLUGIN: &str = "persist";
pub const GLOBAL_PLUGIN: &str = "shelf";
const CACHE_PATH: &str = "/var/cache/nginx";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Named,
    SlotName,
    ServiceName,
    Copies,
    Unnamed,
    Image,
    HostPath,
    LocalPlugin,
    Shared,
    Empty,
    Cache,
    Disposable,
}

/// A mount, in terms that each client can spell.
pub enum Mount {
    Named { name: String, driver: Option<&'static str>, is_disposable: bool },
    Unnamed,
    HostPath(PathBuf),
}

impl Kind {
    pub const ALL: [Self; 12] = [
        Self::Named,
        Self::SlotName,
        Self::ServiceName,
        Self::Copies,
        Self::Unnamed,
        Self::Image,
        Self::HostPath,
        Self::LocalPlugin,
        Self::Shared,
        Self::Empty,
        Self::Cache,
        Self::Disposable,
    ];

    /// The title of its column. The names of its stack, service and volume begin with this.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Named => "named",
            Self::SlotName => "slot",
            Self::ServiceName => "service",
            Self::Copies => "copies",
            Self::Unnamed => "unnamed",
            Self::Image => "image",
            Self::HostPath => "path",
            Self::LocalPlugin => "plugin",
            Self::Shared => "shared",
            Self::Empty => "empty",
            Self::Cache => "cache",
            Self::Disposable => "none",
        }
    }

    pub const fn holds_data(self) -> bool {
        !matches!(self, Self::Empty | Self::Cache | Self::Disposable)
    }

    pub const fn target(self) -> &'static str {
        if matches!(self, Self::Cache) { CACHE_PATH } else { DATA_PATH }
    }

    /// A rename gives a volume another name, or its first one.
    pub fn mount(self, host_paths: &Path, is_renamed: bool) -> Option<Mount> {
        let base = format!("{}_{}", self.name(), if is_renamed { "other" } else { "db" });
        let named = |name, driver| Mount::Named { name, driver, is_disposable: self == Self::Disposable };

        Some(match self {
            Self::Image if !is_renamed => return None,
            Self::Unnamed | Self::Empty | Self::Cache if !is_renamed => Mount::Unnamed,
            Self::HostPath => Mount::HostPath(host_path(host_paths, is_renamed)),
            Self::SlotName => named(base + "-{{.Task.Slot}}", None),
            Self::ServiceName => named(base + "-{{.Service.Name}}", None),
            Self::LocalPlugin => named(base, Some(LOCAL_PLUGIN)),
            Self::Shared => named(base, Some(GLOBAL_PLUGIN)),
            _ => named(base, None),
        })
    }
}

pub fn host_path(host_paths: &Path, is_renamed: bool) -> PathBuf {
    host_paths.join(if is_renamed { "other" } else { "srv" })
}
