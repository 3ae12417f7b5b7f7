//! A manager's services over real gRPC, on a store in memory. A header identifies the caller instead of a certificate.

#![allow(clippy::unwrap_used, reason = "tests")]
#![allow(clippy::disallowed_methods, reason = "the server's task is awaited by `Swarm::stop`")]

mod access;
mod consistency;
mod control;
mod diagnosis;
mod directory;
#[path = "../../src/fixtures.rs"]
mod fixtures;
mod logs;
mod membership;
mod one_offs;
mod roles;
mod session;
mod story;
mod swarm;
mod tunnels;
mod uploads;
