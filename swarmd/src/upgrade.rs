//! A node's part in `swarm upgrade`. See `docs/internals/upgrades.md`.
//!
//! In the daemon, `server` takes the managers' commands. The `supervisor` is a process of its own, which
//! replaces the daemon. The two share only the `workspace` on disk.
//!
//! Invariant: no installed file changes until a copy of the old release is on disk.

mod files;
mod installation;
mod package;
mod probation;
mod probe;
mod process;
mod proof;
mod server;
mod supervisor;
mod units;
mod workspace;

pub use server::UpgradeApi;
pub use supervisor::run as supervise;
