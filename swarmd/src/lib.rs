//! The daemon, which puts the parts of a node together. This package also builds `swarmctl` and `swarm-logger`.
//!
//! `daemon` opens the sockets and starts the engine, which runs as long as the process. `membership` then starts and stops the other
//! parts as the node's place in a swarm changes. It handles one request at a time, so a `leave` never overlaps a `join`.
//!
//! ```text
//!                     engine    worker    manager
//! swarmd starts       runs
//! swarm join          runs      runs
//! node promote        runs      runs      runs
//! node demote         runs      runs
//! swarm leave         runs
//! ```
//!
//! `local_api` serves `swarm init`, `join` and `leave`, and `local_router` passes all other calls to the manager, if one runs. The
//! `record` on disk lets the next start resume the same role. See `docs/internals/architecture.md`.

#![cfg(target_os = "linux")]

mod addr;
mod catch_up;
mod check;
mod config;
mod daemon;
mod dashboard_server;
mod dns_standby;
mod docker_clients;
mod docker_listeners;
mod docker_tcp;
mod error;
mod info;
mod legacy;
mod local_api;
mod local_router;
mod logging;
mod machine;
mod man;
mod manager_availability;
mod membership;
mod metrics_server;
mod own_images;
mod own_view;
mod plain_http;
mod port_status;
mod record;
mod removed_nodes;
mod running_manager;
mod sealing;
mod shutdown;
mod snapshot;
mod sockets;
mod status;
mod swarm;
mod swarm_events;
mod systemd;
mod upgrade;

use std::process::ExitCode;

use clap::Parser as _;
use proto::with_causes;

use crate::config::{Command, Options, Settings};
use crate::daemon::Purpose;

/// Runs the daemon until it is stopped.
pub fn main() -> ExitCode {
    let mut options = Options::parse();
    let run: fn(Settings) -> anyhow::Result<()> = match options.command.take() {
        Some(Command::Check(check)) => {
            return options.into_settings().map_or_else(|error| refuse(&error), |it| check::run(&it, &check));
        }
        Some(Command::Man { folder }) => {
            return man::write_page(&folder).map_or_else(|error| refuse(&error), |()| ExitCode::SUCCESS);
        }
        Some(Command::Shutdown) => |settings| daemon::run(settings, Purpose::ShutDown),
        Some(Command::SuperviseUpgrade) => upgrade::supervise,
        None => |settings| daemon::run(settings, Purpose::Serve),
    };
    let settings = match options.into_settings() {
        Ok(settings) => settings,
        Err(error) => return refuse(&error),
    };
    logging::start(settings.log_level, settings.log_format);
    forbid_dumps();
    match run(settings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let remedy = if nix::unistd::geteuid().is_root() { "" } else { "; swarmd must run as root" };
            tracing::error!("{}{remedy}", with_causes(&*error));
            ExitCode::FAILURE
        }
    }
}

/// Ends a start that fails before the log is set up.
fn refuse(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("swarmd: {}", with_causes(error));
    ExitCode::FAILURE
}

/// Forbids core dumps and debuggers of other users, as this process has keys in its memory. Unlike a resource limit,
/// this is not inherited by containers.
fn forbid_dumps() {
    if let Err(error) = nix::sys::prctl::set_dumpable(false) {
        tracing::warn!(%error, "cannot disable core dumps of swarmd");
    }
}
