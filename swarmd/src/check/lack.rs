//! Lists all that a machine can lack, each with its severity, its consequence and its fix.
//!
//! Pure: a lack and the kind of system go in, a finding comes out.
//!
//! Invariant: a lack is an error only if the daemon cannot start with it.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use engine::runtime::Controller;
use netdriver::{DisabledOffload, Feature, MissingFeature, Offload, Provider};

use super::program::Program;
use super::report::Finding;
use super::report::Severity::{Error, Unknown, Warning};
use super::system::System;

/// The Unix times from 2026 until 2060. A machine without a battery starts in 1970, or at its image's date.
const PLAUSIBLE_TIMES: Range<u64> = 1_767_225_600..2_840_140_800;

const COPIED_IMAGES: &str =
    "overlayfs is not available to containerd: each container has a copy of its whole image";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The package has yet to bring its dependencies.
    BeforeInstall,
    Installed,
}

#[derive(Debug)]
pub enum Lack {
    Root,
    Program(Program),
    NewerProgram {
        program: Program,
        version: String,
    },
    /// The binary that `--oci-runtime` names.
    NamedRuntime(PathBuf),
    Network(MissingFeature),
    Offload(DisabledOffload),
    NeighbourTables {
        commands: Vec<String>,
    },
    Controller(Controller),
    SelinuxPolicy {
        warning: String,
    },
    SwapProtection {
        areas: Vec<String>,
    },
    OverlayModule,
    OverlayOnDataRoot,
    WritableDataRoot {
        directory: PathBuf,
        cause: std::io::Error,
    },
    DiskSpace {
        warning: String,
    },
    ManagerPort {
        holder: String,
    },
    DataPathPort {
        holder: String,
    },
    PlausibleClock,
}

impl Lack {
    pub fn of_version(program: Program, output: &str) -> Option<Self> {
        program
            .outdated_version(output)
            .map(|version| Self::NewerProgram { program, version: version.into() })
    }

    pub fn of_clock(now: SystemTime) -> Option<Self> {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        (!PLAUSIBLE_TIMES.contains(&seconds)).then_some(Self::PlausibleClock)
    }

    /// Returns `None` if installing the package will supply what is missing.
    pub fn judge(self, system: &System, stage: Stage) -> Option<Finding> {
        match self {
            Self::Program(program) if stage == Stage::BeforeInstall && system.distribution.has_package() => {
                missing_repository(program, system)
            }
            lack => Some(lack.describe(system)),
        }
    }

    fn describe(self, system: &System) -> Finding {
        match self {
            Self::Root => Finding::new(
                Unknown,
                "only root can try the kernel's networking, overlayfs, SELinux, swap and ports",
            )
            .fix(["run this command again with sudo"]),
            Self::Program(program) => missing_program(program).fix(system.install(program)),
            Self::NewerProgram { program, version } => {
                old_program(program, &version).fix(system.upgrade(program))
            }
            Self::NamedRuntime(path) => {
                Finding::new(Warning, format!("--oci-runtime {path:?} was not found: no container can start"))
                    .fix(["install that runtime, or remove the flag"])
            }
            Self::Network(missing) => missing_feature(&missing, system),
            Self::NeighbourTables { commands } => {
                let problem = "the neighbour tables of this machine are small: with many tasks, some do not \
                               reach others";
                Finding::new(Warning, problem).fix(commands)
            }
            Self::Controller(controller) => Finding::new(Warning, controller.consequence())
                .fix(system.enable_controller(controller.name())),
            // These warnings contain their remedy.
            Self::SelinuxPolicy { warning } | Self::DiskSpace { warning } => Finding::new(Warning, warning),
            Self::SwapProtection { areas } => exposed_secrets(&areas).fix([system.protect_swap()]),
            Self::Offload(disabled) => disabled_offload(&disabled),
            Self::OverlayModule => {
                Finding::new(Warning, COPIED_IMAGES).fix(system.provide_modules("overlay"))
            }
            Self::OverlayOnDataRoot => Finding::new(Warning, COPIED_IMAGES)
                .fix(["put --data-root on ext4, XFS, btrfs, or ZFS 2.2 or later"]),
            Self::WritableDataRoot { directory, cause } => {
                Finding::new(Error, format!("swarmd cannot store its data in {directory:?}: {cause}"))
                    .fix(["put --data-root on a writable file system"])
            }
            Self::ManagerPort { holder } => {
                Finding::new(Warning, format!("{holder} uses port 2377/tcp, on which managers listen"))
                    .fix(["create or join the swarm with --listen-addr 0.0.0.0:2378"])
            }
            Self::DataPathPort { holder } => {
                Finding::new(Warning, format!("{holder} uses port 4789/udp, which carries overlay networks"))
                    .fix(["create the swarm with --data-path-port 4790"])
            }
            Self::PlausibleClock => {
                Finding::new(Warning, "the clock shows an implausible date: certificates will not be valid")
                    .fix(["timedatectl set-ntp true"])
            }
        }
    }
}

fn missing_program(program: Program) -> Finding {
    let (severity, problem) = match program {
        Program::Containerd | Program::Runc => (Error, "is not installed: no container can run"),
        Program::Nft => (Error, "is not installed, or not on the PATH: no task can have a network"),
        Program::Tini => (Warning, "is not installed: --init does not work"),
        Program::Ps => (Warning, "is not installed: \"docker top\" does not work"),
    };
    Finding::new(severity, format!("{} {problem}", program.name()))
}

/// Only a warning, since a repository of the operator's own may have the package.
fn missing_repository(program: Program, system: &System) -> Option<Finding> {
    let command = system.add_repository(program)?;
    let problem = format!("{} is not installed, and neither is EPEL, which has it", program.name());
    Some(Finding::new(Warning, problem).fix([command]))
}

fn old_program(program: Program, version: &str) -> Finding {
    let name = program.name();
    let minimum = program.min_version();
    Finding::new(Warning, format!("{name} {version} is too old: swarmd supports {minimum} and later"))
}

fn disabled_offload(DisabledOffload { device, offload }: &DisabledOffload) -> Finding {
    let feature = offload.feature();
    let cost = match offload {
        Offload::Segmentation | Offload::TunnelSegmentation => {
            "the kernel splits each large packet that tasks send"
        }
        Offload::Coalescing => "the kernel handles each packet that tasks receive by itself",
    };
    let problem =
        format!("{feature} is off on {device}: {cost}, which can make overlay networks several times slower");
    Finding::new(Warning, problem).fix([format!("ethtool -K {device} {feature} on")])
}

fn exposed_secrets(areas: &[String]) -> Finding {
    let problem = format!(
        "the secrets of containers can reach the disk through swap ({}): preventing that takes Linux 6.4, \
         outside an unprivileged container",
        areas.join(", ")
    );
    Finding::new(Warning, problem)
}

fn missing_feature(missing: &MissingFeature, system: &System) -> Finding {
    let Feature { is_required, provider, .. } = missing.feature;
    let fix = match provider {
        Provider::Privileges => system.allow_namespaces(),
        Provider::Modules(modules) => system.provide_modules(modules),
        Provider::InitialUserNamespace => vec!["use a virtual machine for such tasks".into()],
        Provider::Ipv6Switch => {
            vec!["remove ipv6.disable=1 from the kernel's command line".into(), "reboot".into()]
        }
    };
    Finding::new(if is_required { Error } else { Warning }, missing.to_string()).fix(fix)
}
