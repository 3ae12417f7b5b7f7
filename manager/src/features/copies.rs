//! Everything about the copies of volumes. See `docs/internals/volume-copies.md`.
//!
//! Each module uses only those below it:
//!
//! | module | job |
//! |---|---|
//! | `executor` | runs the operations on the leader, each kind by its own function |
//! | `protection`, `remedy` | say which copies a volume has, and how they replace a lost node |
//! | [`recovery`], `verification` | bring a swarm back from a snapshot or its backups, and test those backups |
//! | `backups`, `standbys` | keep copies in a restic repository, and on other nodes |
//! | `operations` | the steps that all of them share, and moves and reverts |
//! | [`inventory`] | asks the nodes what data they have |
//! | `state` | reads and writes the copies' records in the store |

pub(crate) mod backups;
pub(crate) mod executor;
pub mod inventory;
pub(crate) mod operations;
pub(crate) mod protection;
pub mod recovery;
pub(crate) mod remedy;
pub(crate) mod standbys;
pub(crate) mod state;
pub(crate) mod verification;
