//! Runs the probes of the engine and the network driver, and collects what the machine lacks.
//!
//! Invariant: a probe takes no lock, binds no port and leaves nothing behind, so a daemon may be running.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use engine::conditions;
use engine::runtime::containerd::Containerd;
use engine::runtime::requirements::{self, INIT_PROGRAMS, OverlayError, find_program, version_text};
use engine::runtime::{self, selinux};
use netdriver::{Netdriver, PortHolder, Transport};
use nix::unistd::geteuid;
use proto::model::DEFAULT_VXLAN_PORT;

use super::lack::Lack;
use super::program::Program;
use super::swap;
use crate::config::{Settings, Switch};
use crate::{addr, record};

/// Tries everything that can be tried without a daemon.
pub async fn machine(settings: &Settings) -> Vec<Lack> {
    // The data root will be created on the file system of its closest existing ancestor.
    let disk = settings.data_root.ancestors().find(|path| path.exists()).unwrap_or(&settings.data_root);

    let mut lacks = missing_programs(settings).await;
    lacks.extend(old_programs(settings).await);
    lacks.extend(missing_optional_programs());
    lacks.extend(controllers());
    lacks.extend(conditions::space_warnings(disk).into_iter().map(|warning| Lack::DiskSpace { warning }));
    lacks.extend(Lack::of_clock(SystemTime::now()));

    if geteuid().is_root() {
        let features = Netdriver::check_machine(netdriver::Config::new(settings.netns_dir())).await;
        lacks.extend(features.into_iter().map(Lack::Network));
        let offloads = Netdriver::check_offloads(netdriver::Config::new(settings.netns_dir())).await;
        lacks.extend(offloads.into_iter().map(Lack::Offload));
        lacks.extend(storage(settings, disk));
        lacks.extend(selinux_policy(settings));
        lacks.extend(exposed_secrets());
        lacks.extend(ports(settings));
    } else {
        lacks.push(Lack::Root);
    }
    lacks
}

/// Asks the parts of a starting daemon. Its warnings last until it stops, so this leaves out what can change
/// meanwhile, such as free space.
pub async fn daemon(netdriver: &Netdriver, containerd: &Containerd) -> Vec<Lack> {
    let mut lacks = Vec::from_iter(netdriver.check().await.into_iter().map(Lack::Network));
    lacks.extend(Lack::of_version(Program::Containerd, containerd.version()));
    lacks.extend(controllers());
    lacks.extend(containerd.selinux_warning().map(|warning| Lack::SelinuxPolicy { warning }));
    lacks.extend(exposed_secrets());

    if !containerd.shares_layers() {
        let has_module = Path::new("/sys/module/overlay").exists();
        lacks.push(if has_module { Lack::OverlayOnDataRoot } else { Lack::OverlayModule });
    }
    lacks
}

pub async fn missing_programs(settings: &Settings) -> Vec<Lack> {
    let missing = required_programs(settings).await.into_iter().filter(|(_, path)| path.is_none());
    let lack = |(program, _)| match (program, &settings.oci_runtime) {
        (Program::Runc, Some(named)) => Lack::NamedRuntime(named.clone()),
        _ => Lack::Program(program),
    };
    missing.map(lack).collect()
}

async fn old_programs(settings: &Settings) -> Vec<Lack> {
    let mut lacks = Vec::new();
    for (program, path) in required_programs(settings).await {
        // Another OCI runtime may stand in for runc.
        if let Some(path) = path.filter(|path| path.ends_with(program.name())) {
            lacks.extend(Lack::of_version(program, &version_text(&path).await));
        }
    }
    lacks
}

/// Each comes with the path at which the daemon would find it.
async fn required_programs(settings: &Settings) -> Vec<(Program, Option<PathBuf>)> {
    let runtime = runtime::Config {
        runtime_binary: settings.oci_runtime.clone(),
        ..runtime::Config::new(&settings.data_root, &settings.exec_root, PathBuf::new())
    };

    let mut programs = Vec::new();
    if settings.containerd.is_none() {
        programs.push((Program::Containerd, find_program("containerd")));
    }
    programs.push((Program::Runc, requirements::find_oci_runtime(&runtime).await));
    programs.push((Program::Nft, find_nft()));
    programs
}

/// The network driver searches only the PATH. Other users than root often lack `/usr/sbin` in theirs.
fn find_nft() -> Option<PathBuf> {
    match std::env::var_os("PATH").filter(|_| geteuid().is_root()) {
        Some(path) => std::env::split_paths(&path).map(|folder| folder.join("nft")).find(|nft| nft.is_file()),
        None => find_program("nft"),
    }
}

fn missing_optional_programs() -> impl Iterator<Item = Lack> {
    let found = [
        (Program::Tini, INIT_PROGRAMS.into_iter().find_map(find_program)),
        (Program::Ps, find_program("ps")),
    ];
    found.into_iter().filter(|(_, path)| path.is_none()).map(|(program, _)| Lack::Program(program))
}

fn controllers() -> impl Iterator<Item = Lack> {
    requirements::missing_controllers().into_iter().map(Lack::Controller)
}

fn selinux_policy(settings: &Settings) -> Option<Lack> {
    let missing = selinux::Policy::load().err().filter(|_| settings.selinux != Some(Switch::Off))?;
    Some(Lack::SelinuxPolicy { warning: missing.to_string() })
}

fn exposed_secrets() -> Option<Lack> {
    let areas = swap::unencrypted_areas();
    (!areas.is_empty() && requirements::may_swap_secrets()).then_some(Lack::SwapProtection { areas })
}

fn storage(settings: &Settings, directory: &Path) -> Option<Lack> {
    match requirements::try_overlay(directory).err()? {
        // A full disk has its own warning.
        OverlayError::NotWritable(cause) if cause.kind() == ErrorKind::StorageFull => None,
        OverlayError::NotWritable(cause) => {
            Some(Lack::WritableDataRoot { directory: directory.into(), cause })
        }
        // The operator's containerd keeps its layers elsewhere.
        _ if settings.containerd.is_some() => None,
        OverlayError::NotInKernel => Some(Lack::OverlayModule),
        OverlayError::Refused => Some(Lack::OverlayOnDataRoot),
    }
}

/// A member of a swarm has chosen its ports, and may hold them itself.
fn ports(settings: &Settings) -> Vec<Lack> {
    if !matches!(record::load(&settings.data_root), Ok(None)) {
        return Vec::new();
    }

    let holder = |transport, port| match PortHolder::find(transport, port)? {
        PortHolder::Process(name) => Some(name),
        PortHolder::Unknown if transport == Transport::Udp => {
            Some("a VXLAN device, such as Docker's,".into())
        }
        PortHolder::Unknown => Some("another process".into()),
    };
    let manager = holder(Transport::Tcp, addr::PORT).map(|holder| Lack::ManagerPort { holder });
    let data_path = holder(Transport::Udp, DEFAULT_VXLAN_PORT).map(|holder| Lack::DataPathPort { holder });
    manager.into_iter().chain(data_path).collect()
}
