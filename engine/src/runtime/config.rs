//! The settings of a container, as plain types that depend neither on the wire protocol nor on OCI.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::model::{SeLinuxContext, Sensitive};
use serde::{Deserialize, Serialize};

use super::Signal;
use crate::health::HealthSettings;
use crate::logs::writer::Limits;
use crate::resolv_conf::Dns;

/// Settings of one container. For an empty or absent field the image's value applies, and then Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// It determines the [owner](crate::Owner). The container of a task has the id of the task.
    pub id: String,
    /// A reference such as [`ResolvedImage::reference`](crate::image::ResolvedImage), or a shorter name.
    pub image: String,
    /// The name that the spec of a task has for `image`.
    pub image_name: String,
    /// Replaces the image's entrypoint. The image's command is then ignored.
    pub command: Vec<String>,
    /// Ignores the image's entrypoint and command, although `command` is empty.
    pub clear_entrypoint: bool,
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
    pub domainname: String,
    pub labels: BTreeMap<String, String>,
    pub read_only: bool,
    /// Runs a small init as process 1 that forwards signals and reaps orphans.
    pub init: bool,
    pub tty: bool,
    /// The rows and the columns with which the terminal begins.
    pub terminal_size: Option<[u16; 2]>,
    /// The process has a standard input, to which attached clients write. It needs `attachable`.
    pub open_stdin: bool,
    /// The standard input ends with that of the first client.
    pub stdin_once: bool,
    /// Attached clients get the output as it is written. Otherwise they get the lines of the log.
    pub attachable: bool,
    /// `None`: those of the node.
    pub log_limits: Option<Limits>,
    /// Empty: `json-file`.
    pub log_driver: String,
    pub log_options: BTreeMap<String, String>,
    pub mounts: Vec<Mount>,
    /// These files exist only in memory.
    #[serde(skip)]
    pub secret_files: Vec<SecretFile>,
    /// These variables reach the container's processes, but no disk and no description of the container.
    #[serde(skip)]
    pub secret_env: BTreeMap<String, Arc<Sensitive<Vec<u8>>>>,
    /// By the target of the volume that each one fills.
    #[serde(skip)]
    pub archives: BTreeMap<PathBuf, Archive>,
    #[serde(with = "signal_number")]
    pub stop_signal: Option<Signal>,
    pub stop_grace: Option<Duration>,
    pub health: HealthSettings,
    pub resources: Resources,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    /// Grants all capabilities and devices, and lifts the restrictions of system calls and kernel files.
    pub privileged: bool,
    pub no_new_privileges: bool,
    /// Runs without the seccomp profile.
    pub unconfined: bool,
    /// A seccomp profile in Docker's JSON, instead of the default one.
    pub seccomp_profile: Option<String>,
    /// The name of a loaded AppArmor profile, or `unconfined`. Empty: the default profile, if the kernel has AppArmor.
    pub apparmor_profile: String,
    /// `None`: the node chooses the SELinux label.
    pub selinux: Option<Box<LabelOptions>>,
    /// The containers of one group get the same SELinux level, so that they can share private mounts.
    pub selinux_group: Option<String>,
    /// The kernel's files that the container cannot read, and those that it cannot write. `None`: the default ones.
    pub masked_paths: Option<Vec<PathBuf>>,
    pub read_only_paths: Option<Vec<PathBuf>>,
    /// `None`: only if the container is privileged.
    pub writable_cgroups: Option<bool>,
    /// The OCI runtime and its hooks get these.
    pub annotations: BTreeMap<String, String>,
    pub devices: Vec<Device>,
    pub device_rules: Vec<DeviceRule>,
    /// Names of the Container Device Interface, such as `nvidia.com/gpu=all`.
    pub cdi_devices: Vec<String>,
    /// The size of `/dev/shm`. `None`: 64 MiB.
    pub shm_bytes: Option<u64>,
    /// It is ignored if the container shares the IPC namespace of the node or of another container.
    pub shared_memory: SharedMemory,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: Vec<Ulimit>,
    pub oom_score_adj: Option<i32>,
    /// Lines of `/etc/hosts` in addition to those for localhost, and to the node's with `host_network`.
    pub hosts: Vec<HostEntry>,
    pub dns: Dns,
    /// `None`: the node's own name server, at 127.0.0.11.
    pub nameservers: Option<Vec<IpAddr>>,
    /// The network namespace that the container starts in.
    pub netns: PathBuf,
    /// The container shares this namespace with the node. `netns` is then ignored.
    pub host_network: bool,
    pub host_pid: bool,
    pub host_ipc: bool,
    pub host_uts: bool,
    /// The container has a cgroup namespace of its own. `None`: only with cgroup v2.
    pub cgroup_namespace: Option<bool>,
    /// The containers whose PID and IPC namespaces this one joins. They are looked up for each start.
    #[serde(skip)]
    pub pid_of: Option<RunningContainer>,
    #[serde(skip)]
    pub ipc_of: Option<RunningContainer>,
}

/// A [`SeLinuxContext`], as it is saved with a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LabelOptions {
    pub disable: bool,
    pub user: String,
    pub role: String,
    pub kind: String,
    pub level: String,
}

impl LabelOptions {
    /// `None` if `context` asks for nothing.
    pub fn of(context: SeLinuxContext) -> Option<Box<Self>> {
        let SeLinuxContext { disable, user, role, kind, level } = context;
        let options = Self { disable, user, role, kind, level };
        (options != Self::default()).then(|| Box::new(options))
    }
}

/// A tar archive with gzip.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Archive {
    Inline(Arc<Sensitive<Vec<u8>>>),
    /// The only layer of the image with this digest, which the machine has.
    Layer {
        image: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningContainer {
    pub id: String,
    pub pid: u32,
}

/// The kind of a container's `/dev/shm`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SharedMemory {
    #[default]
    Private,
    /// It is mounted on the node too, so that other containers can get it.
    Shareable,
    Absent,
}

/// Lets a container use devices that need not exist yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRule {
    /// `b` for block devices, `c` for character devices, or `a` for all.
    pub kind: char,
    /// `None`: any number.
    pub major: Option<u32>,
    pub minor: Option<u32>,
    /// Some of the letters `rwm`.
    pub permissions: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretFile {
    /// An absolute path in the container.
    pub target: PathBuf,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    pub data: Arc<Sensitive<Vec<u8>>>,
}

/// A device of the node, or a directory of devices, that the container may use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    pub host: PathBuf,
    pub container: PathBuf,
    /// Some of the letters `rwm`: read, write and mknod.
    pub permissions: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Mount {
    /// An absolute path in the container.
    pub target: PathBuf,
    pub read_only: bool,
    pub kind: MountKind,
}

impl Mount {
    pub fn relabel(&self) -> Option<Relabel> {
        match &self.kind {
            MountKind::Bind { options, .. } => options.relabel,
            MountKind::Volume { options, .. } => options.relabel,
            MountKind::Tmpfs(_) => None,
        }
    }
}

/// The SELinux label that the files of a mount get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relabel {
    /// `z`: all containers may use them.
    Shared,
    /// `Z`: only containers with this one's level may use them.
    Private,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum MountKind {
    /// `source` must exist on this node.
    Bind {
        source: PathBuf,
        propagation: Propagation,
        recursive: bool,
        #[serde(default)]
        options: BindOptions,
    },
    /// A local volume, which is created at its first use. Without a name it belongs to the container and is removed
    /// with it. `copy`: an empty volume gets the image's files at the target.
    Volume {
        name: Option<String>,
        copy: bool,
        #[serde(default)]
        options: VolumeOptions,
    },
    Tmpfs(TmpfsOptions),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BindOptions {
    /// A missing source is created as a directory.
    pub create_source: bool,
    /// `Some(true)`: a read-only mount fails unless the mounts below it can be made read-only too. `Some(false)`: they stay
    /// writable. `None`: they are read-only if the kernel can do that.
    pub read_only_recursive: Option<bool>,
    pub relabel: Option<Relabel>,
    /// The container can read the files, but reaches no socket, pipe or device through the mount, and no mount below it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub files_only: bool,
}

/// The settings with which a volume is created. One that exists must have the same driver and options, if any are given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeOptions {
    /// The name of a plugin; empty: `local`.
    pub driver: String,
    /// They may have passwords.
    #[serde(skip)]
    pub driver_options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    /// A relative path within the volume; empty: all of it.
    pub subpath: PathBuf,
    pub relabel: Option<Relabel>,
}

/// Docker's default is `rprivate`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TmpfsOptions {
    /// `None`: half of the machine's memory.
    pub size_bytes: Option<u64>,
    /// Docker's default is 1777 (octal).
    pub mode: Option<u32>,
    /// Further mount options, such as `exec`.
    pub options: Vec<String>,
}

/// Limits and reservations; absent means none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub pids: Option<u64>,
    /// Billionths of a CPU. They determine the container's share when all CPUs are busy.
    pub reserved_nano_cpus: Option<u64>,
    /// The kernel takes this much memory from the container only as a last resort.
    pub reserved_memory_bytes: Option<u64>,
    /// The weight when all CPUs are busy. It takes precedence over `reserved_nano_cpus`.
    pub cpu_shares: Option<u64>,
    /// Microseconds of each `cpu_period`. `nano_cpus` takes precedence over both.
    pub cpu_quota: Option<u64>,
    pub cpu_period: Option<u64>,
    /// The CPUs to run on, such as `0-2,5`.
    pub cpuset_cpus: String,
    /// The NUMA nodes to take memory from, in the same form.
    pub cpuset_mems: String,
    /// The limit of memory and swap together; -1 is unlimited. `None`: twice `memory_bytes`.
    pub memory_swap_bytes: Option<i64>,
    /// 0 to 100.
    pub swappiness: Option<u8>,
    /// At the limit of memory, processes wait instead of being killed.
    pub oom_kill_disabled: bool,
    pub block_io: BlockIo,
}

/// The container's share of busy disks, and its limits for each disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockIo {
    /// 10 to 1000, also in `device_weights`.
    pub weight: Option<u64>,
    pub device_weights: Vec<DeviceLimit>,
    pub read_bps: Vec<DeviceLimit>,
    pub write_bps: Vec<DeviceLimit>,
    pub read_iops: Vec<DeviceLimit>,
    pub write_iops: Vec<DeviceLimit>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceLimit {
    /// A block device of the node.
    pub path: PathBuf,
    pub value: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The name of the resource in `setrlimit`, without its prefix and in lower case, such as `nofile`.
    pub name: String,
    /// -1 is unlimited.
    pub soft: i64,
    pub hard: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostEntry {
    pub address: IpAddr,
    pub names: Vec<String>,
}

mod signal_number {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Signal;

    pub(super) fn serialize<S: Serializer>(signal: &Option<Signal>, to: S) -> Result<S::Ok, S::Error> {
        signal.map(Signal::number).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Signal>, D::Error> {
        let number = Option::<u8>::deserialize(from)?;
        number.map(|number| number.to_string().parse().map_err(D::Error::custom)).transpose()
    }
}
