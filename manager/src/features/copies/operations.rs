//! Long work on groups of volumes. See `docs/internals/volume-copies.md#operations`.
//!
//! ```text
//! service    the calls of clients; `describe` words an operation, and `activity` has its live progress
//! lifecycle  starts, retries and ends an operation in the store
//! queue      the operations that may run now
//! startup    waits for the services to start again
//! attempt    the steps that all kinds share; `switch` has the transactions that make a copy current
//! link       the commands to nodes, which `tunnels` delivers
//! moving     a move, after its `preflight`; `drain` moves everything on a node
//! reverting  the return to a side copy, such as one that `checkpointing` has made, or to one of its `moments`
//! extracting opens such a state as a new volume; `room` checks the space for both
//! preserving saves the history of a standby that is about to become live
//! janitor    deletes expired copies, and finishes the `retirement` of data that is no longer current
//! found      the side copies that a restored store lacks
//! ```

pub(crate) mod activity;
pub(crate) mod attempt;
pub(crate) mod checkpointing;
pub(crate) mod describe;
pub(crate) mod drain;
pub(crate) mod extracting;
pub(crate) mod failure;
pub(crate) mod found;
pub(crate) mod janitor;
pub(crate) mod lifecycle;
pub(crate) mod link;
pub(crate) mod moments;
pub(crate) mod moving;
pub(crate) mod preflight;
pub(crate) mod preserving;
pub(crate) mod queue;
mod retirement;
pub(crate) mod reverting;
pub(crate) mod room;
pub(crate) mod service;
pub(crate) mod startup;
mod switch;
#[cfg(test)]
mod tests;
mod tunnels;
