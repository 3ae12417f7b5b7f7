//! The settings of a container, as its service defines them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::device::Device;
use super::health_check::HealthCheck;
use super::host_entry::{HostAddress, HostEntry};
use super::mount::{Mount, MountType};
use super::namespace::Namespace;
use super::privileges::Privileges;
use super::selinux::Relabel;
use super::spelled::Spelled;
use crate::model::data::{DataKind, DataReference};
use crate::model::labels::Labels;
use crate::model::secret::Sensitive;
use crate::model::signal::Signal;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerSpec {
    /// A name with a tag or a digest.
    pub image: String,
    /// The value of the header `X-Registry-Auth`.
    pub registry_auth: Option<Sensitive<String>>,
    pub labels: Labels,
    /// Replaces the image's entrypoint, and disables the image's command.
    pub command: Vec<String>,
    /// Replaces the image's command.
    pub args: Vec<String>,
    /// `NAME=value`; `NAME` alone removes a variable of the image. May contain placeholders.
    pub env: Vec<String>,
    /// The working directory.
    pub dir: String,
    /// The name or number of a user, optionally followed by a colon and a group.
    pub user: String,
    /// Supplementary groups.
    pub groups: Vec<String>,
    pub init: Option<bool>,
    pub tty: bool,
    pub open_stdin: bool,
    pub stop_signal: Option<Spelled<Signal>>,
    /// The time from the stop signal to SIGKILL.
    pub stop_grace_period: Option<Duration>,
    pub health_check: Option<Box<HealthCheck>>,
    /// These run in order after the start. The task runs only when all have succeeded.
    pub post_start: Vec<LifecycleHook>,
    /// These run in order before the stop signal.
    pub pre_stop: Vec<LifecycleHook>,

    /// May contain placeholders. Empty: the beginning of the task's id.
    pub hostname: String,
    pub hosts: Vec<Spelled<HostEntry>>,
    pub dns: Option<Box<DnsConfig>>,

    /// The root file system is read-only.
    pub read_only: bool,
    pub mounts: Vec<Mount>,
    /// The secrets, then the configs.
    pub data_references: Vec<DataReference>,

    pub privileged: bool,
    pub privileges: Option<Box<Privileges>>,
    pub devices: Vec<Spelled<Device>>,
    /// `CAP_NET_ADMIN`, `NET_ADMIN` or `ALL`.
    pub capability_add: Vec<String>,
    pub capability_drop: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: Vec<Ulimit>,
    /// 0 and -1: no limit.
    pub pids_limit: i64,
    pub oom_score_adj: i64,
    pub pid: Namespace,
    pub ipc: Namespace,
}

/// A command in a running container. For an empty field, the container's value applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleHook {
    pub command: Vec<String>,
    /// `NAME=value`
    pub env: Vec<String>,
    pub dir: String,
    pub user: String,
    pub privileged: bool,
}

impl ContainerSpec {
    pub const DEFAULT_STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);

    /// Returns the first entry for `/etc/hosts` that names the task's node.
    pub fn host_gateway_entry(&self) -> Option<&Spelled<HostEntry>> {
        self.hosts.iter().find(|entry| entry.address == HostAddress::Gateway)
    }

    pub fn hooks(&self) -> impl Iterator<Item = &LifecycleHook> {
        self.post_start.iter().chain(&self.pre_stop)
    }

    /// Returns whether the container or one of its hooks is privileged.
    pub fn has_privileged_process(&self) -> bool {
        self.privileged || self.hooks().any(|hook| hook.privileged)
    }

    pub fn uses_namespace_of_host(&self) -> bool {
        self.pid == Namespace::Host || self.ipc == Namespace::Host
    }

    pub fn mounts_of(&self, kind: MountType) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(move |mount| mount.kind == kind)
    }

    /// Returns whether a mount asks for an SELinux label.
    pub fn relabels(&self) -> bool {
        self.mounts.iter().any(|mount| mount.relabel != Relabel::Default)
    }

    pub fn references_of(&self, kind: DataKind) -> impl Iterator<Item = &DataReference> {
        self.data_references.iter().filter(move |reference| reference.kind == kind)
    }
}

/// The settings of `/etc/resolv.conf`. An empty list means the node's list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DnsConfig {
    pub nameservers: Vec<Spelled<IpAddr>>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// A limit of setrlimit(2). A negative amount means no limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ulimit {
    /// In lower case and without the prefix, such as `nofile`.
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}
