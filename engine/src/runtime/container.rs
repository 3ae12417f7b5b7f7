//! The settings of a container, as plain types that depend neither on the wire protocol nor on OCI.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::{HealthSettings, Signal};
use crate::resolv_conf::Dns;

/// Settings of one container. For an empty or absent field the image's value applies, and then Docker's default.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ContainerConfig {
    /// It determines the [owner](crate::Owner). The container of a task has the id of the task.
    pub id: String,
    /// A reference such as [`ResolvedImage::reference`](super::ResolvedImage), or a shorter name.
    pub image: String,
    /// Replaces the image's entrypoint. The image's command is then ignored.
    pub command: Vec<String>,
    /// Replaces the image's command.
    pub args: Vec<String>,
    /// `NAME=value`; `NAME` alone removes the variable.
    pub env: Vec<String>,
    pub dir: String,
    /// `user`, `uid`, `user:group` or `uid:gid`.
    pub user: String,
    /// Supplementary groups, by name or number.
    pub groups: Vec<String>,
    /// If it is empty, the host name is the first 12 characters of the id.
    pub hostname: String,
    pub labels: BTreeMap<String, String>,
    pub read_only: bool,
    /// Runs a small init as process 1 that forwards signals and reaps orphans.
    pub init: bool,
    pub tty: bool,
    pub mounts: Vec<Mount>,
    pub stop_signal: Option<Signal>,
    pub stop_grace: Option<Duration>,
    pub health: HealthSettings,
    pub resources: Resources,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: Vec<Ulimit>,
    pub oom_score_adj: Option<i32>,
    /// Lines of `/etc/hosts` in addition to those for localhost.
    pub hosts: Vec<HostEntry>,
    pub dns: Dns,
    /// The network namespace that the container starts in.
    pub netns: PathBuf,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Mount {
    /// An absolute path in the container.
    pub target: PathBuf,
    pub read_only: bool,
    pub kind: MountKind,
}

#[derive(Debug, Clone, PartialEq)]
pub enum MountKind {
    /// `source` must exist on this node.
    Bind {
        source: PathBuf,
        propagation: Propagation,
        recursive: bool,
    },
    /// A local volume, which is created at its first use. Without a name it belongs to the container and is removed
    /// with it. `copy`: an empty volume gets the image's files at the target.
    Volume {
        name: Option<String>,
        copy: bool,
    },
    Tmpfs(TmpfsOptions),
}

/// Docker's default is `rprivate`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Propagation {
    #[default]
    RPrivate,
    Private,
    RShared,
    Shared,
    RSlave,
    Slave,
}

impl Propagation {
    /// The name of the mount option.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RPrivate => "rprivate",
            Self::Private => "private",
            Self::RShared => "rshared",
            Self::Shared => "shared",
            Self::RSlave => "rslave",
            Self::Slave => "slave",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TmpfsOptions {
    /// `None`: half of the machine's memory.
    pub size_bytes: Option<u64>,
    /// Docker's default is 1777 (octal).
    pub mode: Option<u32>,
    /// Further mount options, such as `exec`.
    pub options: Vec<String>,
}

/// Limits and reservations; absent means none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub pids: Option<u64>,
    /// Billionths of a CPU. They determine the container's share when all CPUs are busy.
    pub reserved_nano_cpus: Option<u64>,
    /// The kernel takes this much memory from the container only as a last resort.
    pub reserved_memory_bytes: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ulimit {
    /// The name of the resource in `setrlimit`, without its prefix and in lower case, such as `nofile`.
    pub name: String,
    /// -1 is unlimited.
    pub soft: i64,
    pub hard: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostEntry {
    pub address: IpAddr,
    pub names: Vec<String>,
}
