//! A test environment for whole swarms: several hosts on one kernel, each a network namespace with a real
//! `swarmd`.
//!
//! A [`Lab`] is a bridge, hosts on it and a registry; dropping it removes every trace of it. Tests read as
//! user stories: they run `swarmctl` on a [`Host`], [`wait`] for what a user would see, and inspect the
//! kernel for the rest. This library uses the programs only through their flags and output, never their code.
//!
//! Functions panic when a step fails, because then the story has failed.
//!
//! ```no_run
//! let lab = e2e::Lab::swarm("two replicas", 1, 1);
//! lab.host(1).sh("swarmctl service create --name web --replicas 2 $IMG").ok();
//! let tasks = lab.host(1).wait_running("web", 2);
//! assert_ne!(tasks[0].node, tasks[1].node);
//! ```

pub mod bench;
pub mod browser;
mod capture;
pub mod clean;
mod command;
pub mod disk;
pub mod dns;
pub mod docker;
pub mod engine_api;
pub mod firewalld;
pub mod git;
pub mod guest;
mod host;
mod image;
mod lab;
pub mod leaks;
mod load;
pub mod machine;
pub mod manual;
pub mod netns;
mod paths;
mod ping;
mod process;
pub mod registry;
mod rows;
pub mod s3;
mod shell;
mod swarm;
mod task;
mod wait;
mod watch;

pub use bench::orchestrator::{Orchestrator, Swarmd};
pub use capture::Capture;
pub use command::{Background, Output, run, run_within};
pub use dns::{Answer, NameServer};
pub use host::Host;
pub use lab::Lab;
pub use lab::home::{Home, Nat};
pub use lab::underlay::LoopBack;
pub use load::{Load, Tally};
pub use paths::program;
pub use ping::{Ping, PingReport};
pub use process::{
    anonymous_kib, cpu_ticks, cpu_ticks_with_children, find_processes, open_files, peak_kib, reset_peak,
    resident_kib,
};
pub use rows::{NetworkRow, NodeRow, ServiceRow, TaskRow};
pub use shell::quoted;
pub use swarm::TIMEOUT;
pub use task::TaskProcess;
pub use wait::{wait, wait_precisely};
pub use watch::AddressWatch;
