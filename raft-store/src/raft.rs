//! This manager as a member of the Raft group: replication, elections, membership and recovery.
//!
//! openraft runs the protocol. These modules give it a transport, a state machine and the files of [`storage`](crate::storage).

mod compaction;
pub(crate) mod damage;
pub(crate) mod force_new_cluster;
mod forward;
pub(crate) mod leadership;
pub mod membership;
pub(crate) mod membership_change;
mod proposal_batch;
pub(crate) mod read_index;
mod rekey;
pub(crate) mod replica;
pub(crate) mod replicated;
pub(crate) mod service;
mod step_down_on_disk_error;
pub(crate) mod transport;
