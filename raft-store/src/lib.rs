//! The replicated object store: `view`, `update`, `watch`.
//!
//! A view is an immutable snapshot. An update runs its closure on a snapshot and makes a change set. The change set is
//! one Raft entry, and the state machine applies it only if the objects are still as they were read and the invariants
//! hold. A watch is a snapshot and every commit after it. This is the only crate that knows openraft; the meaning of
//! the objects is left to the manager.
//!
//! ```no_run
//! # async fn example(store: raft_store::Store, id: proto::model::NodeId) -> Result<(), raft_store::UpdateError<&'static str>> {
//! use proto::model::{Availability, Node};
//! use raft_store::Actor;
//!
//! let mut watch = store.watch();
//! // The closure runs again if another update changes the node first.
//! store
//!     .update(&Actor::System, |tx| {
//!         let mut node = Node::clone(tx.node(&id).ok_or("no such node")?);
//!         node.spec.availability = Availability::Drain;
//!         tx.update(node);
//!         Ok(())
//!     })
//!     .await?;
//! let commit = watch.next().await;
//! # Ok(())
//! # }
//! ```
//!
//! `state` holds the objects and their invariants, `storage` keeps the log and the snapshots, `raft`
//! replicates the log, and `store` is the handle on top of them. See `docs/internals/store.md`.
//!
//! Invariant: a change whose update returned survives the death of any minority of the managers at any instant.

mod actor;
pub mod backup;
mod error;
#[cfg(test)]
#[path = "../tests/store/common/objects.rs"]
mod fixtures;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host;
mod ids;
mod options;
mod raft;
mod raft_types;
mod read;
mod shared_clock;
#[cfg(test)]
mod simulation;
mod state;
mod storage;
mod store;
mod transaction;
mod update;
mod watch;

pub use actor::{Actor, Reviewer};
pub use error::Error;
pub use ids::{RaftId, Term};
pub use options::{Options, Timing};
pub use raft::leadership::Leadership;
pub use raft::membership::{self, Member};
pub use raft::service::Service;
pub use read::Error as ReadError;
pub use state::allocation_audit::{AllocationError, allocation_errors};
pub use state::change::Change;
pub use state::object::{Kind, Object, ObjectId};
pub use state::tables::{
    Addresses, AuditLog, Cursors, DataObjects, DataUsage, Loads, Moment, NetworkUsage, Networks, NodeLoad,
    Nodes, Placements, Revisions, Routes, ServiceLoad, ServiceSnapshot, Services, SwarmImages, Table, Tables,
    TaskMemory, Tasks, VolumeOperations, Volumes, WaitingTasks,
};
pub use state::violation::{AddressOwner, Violation};
pub use storage::key::Seal;
pub use store::Store;
pub use store::membership::Membership;
pub use transaction::Transaction;
pub use update::Error as UpdateError;
pub use watch::{Commit, Lagged, View, Watch};
