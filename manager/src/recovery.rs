//! Brings a swarm back from its backups. See `docs/internals/recovery.md`.
//!
//! ```text
//! saving      adds the store and the images to each backup; `image_archive` packs an image
//! leftovers   what any restored snapshot must forget
//! begin       the first transaction of a recovery; `rehearsal` cuts it off from the original swarm
//! losses      the nodes, volumes and images that have not come back, and the tasks that wait for them
//! succession  the new nodes that take the places of lost ones
//! restores    the backup and the node for each lost volume
//! report      what a snapshot would bring back, and what is still missing
//! service     the steps that `swarmctl backup recover` calls
//! ```

mod begin;
mod hindsight;
mod image_archive;
pub(crate) mod leftovers;
pub(crate) mod losses;
mod rehearsal;
mod report;
mod restores;
pub(crate) mod saving;
pub(crate) mod service;
mod succession;
#[cfg(test)]
mod tests;

pub use begin::{begin, plan};
pub use report::contents;
