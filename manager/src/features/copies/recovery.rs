//! Brings a swarm back from a snapshot, or from its backups. See `docs/internals/backups.md`.
//!
//! ```text
//! force_new_cluster  continues with one manager, after the loss of a majority or from a snapshot
//! leftovers          what any restored snapshot must forget
//! restored           the nodes that owe an inventory then; the loop `inventory_rounds` asks them
//! begin              the first transaction of a recovery; `rehearsal` cuts it off from the original swarm
//! succession         the new nodes that take the places of lost ones
//! restores           the backup and the node for each lost volume
//! report             what a snapshot would bring back, and what is still missing
//! service            the steps that `swarmctl backup recover` calls
//! ```

pub(crate) mod begin;
mod credentials;
pub mod force_new_cluster;
mod hindsight;
pub(crate) mod inventory_rounds;
pub(crate) mod leftovers;
mod rehearsal;
mod report;
pub mod restored;
mod restores;
pub(crate) mod service;
mod succession;
#[cfg(test)]
mod tests;

pub use begin::{begin, plan};
pub use report::contents;
