//! Moves the services of a Docker swarm.
//!
//! Both swarms serve Docker's API, so one `snapshot` reads either, and `disks` adds what only the machines
//! know. `plan` groups Docker's services into *steps*, `verdict` asks the managers about each, and `step`
//! carries one out. `undo` takes services back with their data.

pub mod compose_file;
mod data;
mod disks;
pub mod docker_service;
#[cfg(test)]
mod fixtures;
mod incomplete;
mod keeper;
mod machines;
mod mounts;
pub mod plan;
pub mod resources;
mod secrets;
pub mod snapshot;
pub mod step;
pub mod survey;
pub mod undo;
pub mod verdict;
