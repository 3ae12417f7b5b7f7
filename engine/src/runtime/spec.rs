//! Writes the OCI runtime specification of a container, with Docker's defaults.
//!
//! Pure, except that it checks the sources of bind mounts, devices and some kernel files. The specification is
//! built as JSON. The paths of generated files, volumes and secrets were determined before.

mod block_io;
mod capabilities;
mod cdi;
mod devices;
mod kernel;
mod mounts;
mod process;
mod resources;
mod seccomp;
mod user;

use std::path::PathBuf;
use std::sync::LazyLock;

use serde_json::{Map, Value, json};

pub(super) use capabilities::effective as effective_capabilities;
pub(super) use cdi::Edits as CdiEdits;
pub(super) use cdi::files::resolve as resolve_cdi;
pub(super) use mounts::BindMount;
pub(super) use process::exec as exec_process;
pub(super) use resources::changed as changed_resources;
pub(super) use user::{Accounts, resolve as resolve_user};
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use {cdi::files::CDI_FILES, seccomp::custom::SECCOMP_PROFILES};

use super::{ContainerConfig, Controller, Error};
use crate::dns::SHORT_ID;
use crate::image::store::ImageConfig;
use user::User;

/// Kernel files with information about the machine, which containers cannot read.
const MASKED: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
/// The directory of the processors. Each may have a file that shows how the programs of others heat it.
const PROCESSORS: &str = "/sys/devices/system/cpu";
/// Kernel files that change the machine, which containers cannot write.
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// The properties of this machine that affect the specification.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub cpus: u64,
    /// The kernel accounts swap for each control group.
    pub swap_accounting: bool,
    /// The kernel uses version 2 of control groups.
    pub unified: bool,
    pub missing: Vec<Controller>,
    /// The highest limit of open files that this process can set.
    pub open_files: u64,
}

/// Everything from which a specification is written.
pub(super) struct Input<'a> {
    pub config: &'a ContainerConfig,
    pub image: &'a ImageConfig,
    pub user: User,
    /// The volumes and the secrets.
    pub provided: Vec<BindMount>,
    pub generated: Vec<BindMount>,
    /// The init program to run as process 1, if the settings want one.
    pub init: Option<PathBuf>,
    pub cdi: Vec<CdiEdits>,
    pub apparmor_profile: Option<String>,
    pub cgroup: String,
    pub node: Node,
}

pub(super) fn write(input: Input<'_>) -> Result<Value, Error> {
    let Input { config, image, user, node, .. } = input;
    let capabilities = capabilities::effective(&config.cap_add, &config.cap_drop)?;
    let capabilities = if config.privileged { capabilities::available() } else { capabilities };
    let mounts = mounts::all(config, input.provided, input.generated, input.init)?;
    let devices = devices::all(config)?;
    let mut resources = resources::resources(&config.resources, &node)?;
    resources["devices"] = devices.rules.into();
    let mut spec = json!({
        "ociVersion": "1.0.2",
        "process": process::process(config, image, &user, &capabilities, node.open_files)?,
        "root": {"path": "rootfs", "readonly": config.read_only},
        "mounts": mounts,
        "linux": {
            "resources": resources,
            "devices": devices.nodes,
            "cgroupsPath": input.cgroup,
            "namespaces": namespaces(config, &node),
            "sysctl": sysctls(config),
        },
    });
    if !config.host_uts {
        spec["hostname"] = hostname(config).into();
    }
    if !config.annotations.is_empty() {
        spec["annotations"] = json!(config.annotations);
    }
    let is_confined = !config.privileged;
    if let Some(paths) = config.masked_paths.clone().or_else(|| is_confined.then(masked_paths)) {
        spec["linux"]["maskedPaths"] = json!(paths);
    }
    if let Some(paths) =
        config.read_only_paths.clone().or_else(|| is_confined.then(|| READ_ONLY.map(PathBuf::from).into()))
    {
        spec["linux"]["readonlyPaths"] = json!(paths);
    }
    match &config.seccomp_profile {
        _ if config.unconfined => {}
        Some(text) => spec["linux"]["seccomp"] = seccomp::custom::profile(text, &capabilities)?,
        None if config.privileged => {}
        None => spec["linux"]["seccomp"] = seccomp::profile(&capabilities),
    }
    if let Some(profile) = input.apparmor_profile {
        spec["process"]["apparmorProfile"] = profile.into();
    }
    if let Some(propagation) = mounts::root_propagation(config) {
        spec["linux"]["rootfsPropagation"] = propagation.as_str().into();
    }
    input.cdi.iter().try_for_each(|edits| edits.apply(&mut spec))?;
    // The wrapper of runc adds these variables, with their values.
    process::change_environment(&mut spec["process"], &Vec::from_iter(config.secret_env.keys().cloned()));
    Ok(spec)
}

fn masked_paths() -> Vec<PathBuf> {
    // It is the same as long as the machine runs.
    static OF_PROCESSORS: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
        let processors = std::fs::read_dir(PROCESSORS).into_iter().flatten().flatten();
        let paths = processors.map(|processor| processor.path().join("thermal_throttle"));
        paths.filter(|path| path.exists()).collect()
    });
    MASKED.iter().map(PathBuf::from).chain(OF_PROCESSORS.iter().cloned()).collect()
}

pub(super) fn hostname(config: &ContainerConfig) -> &str {
    match config.hostname.is_empty() {
        false => &config.hostname,
        true => config.id.get(..SHORT_ID).unwrap_or(&config.id),
    }
}

fn namespaces(config: &ContainerConfig, node: &Node) -> Vec<Value> {
    let kinds = [
        ("pid", config.host_pid, config.pid_of.as_ref()),
        ("ipc", config.host_ipc, config.ipc_of.as_ref()),
        ("uts", config.host_uts, None),
        ("mount", false, None),
    ];
    let mut namespaces = Vec::new();
    for (kind, _, other) in kinds.into_iter().filter(|(_, is_of_node, _)| !is_of_node) {
        namespaces.push(match other {
            Some(other) => json!({"type": kind, "path": format!("/proc/{}/ns/{kind}", other.pid)}),
            None => json!({ "type": kind }),
        });
    }
    if !config.host_network {
        namespaces.push(json!({"type": "network", "path": config.netns}));
    }
    if config.cgroup_namespace.unwrap_or(node.unified) {
        namespaces.push(json!({"type": "cgroup"}));
    }
    namespaces
}

/// Every user may bind low ports and use ping, as in Docker, if the container has its own network namespace.
fn sysctls(config: &ContainerConfig) -> Map<String, Value> {
    let defaults =
        [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647")];
    let domain = Some(("kernel.domainname", &*config.domainname))
        .filter(|(_, name)| !name.is_empty() && !config.host_uts);
    let defaults = defaults.into_iter().filter(|_| !config.host_network).chain(domain);
    let defaults = defaults.map(|(name, value)| (name.to_owned(), value.into()));
    let own = config.sysctls.iter().map(|(name, value)| (name.clone(), value.clone().into()));
    defaults.chain(own).collect()
}
