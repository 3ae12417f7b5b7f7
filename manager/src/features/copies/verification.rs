//! Verifies a backup by running its services on it, in a sandbox. See `docs/internals/backups.md#recovery`.
//!
//! ```text
//! request    starts a verification for a client; `schedule` starts the scheduled ones
//! originals  the services as they were at the time of the backup
//! sandbox    the network, scratch volumes and services for one stack; `clones` derives those services
//! steps      the operation; `judge` reads the tasks and the sizes for its verdict
//! sweeper    the control loop that removes sandboxes
//! ```

mod clones;
mod judge;
mod originals;
pub mod request;
mod sandbox;
pub mod schedule;
pub mod steps;
pub mod sweeper;
#[cfg(test)]
mod tests;
