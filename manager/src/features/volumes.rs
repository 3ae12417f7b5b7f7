//! Keeps the records of volumes, and serves the commands for them. See `docs/internals/volumes.md`.
//!
//! The leader's loop [`Records`] follows what tasks report. `service` answers operators, and `removal` deletes a stack's
//! data.

mod records;
pub(crate) mod removal;
mod service;

pub use records::Records;
pub(crate) use service::Volumes;
