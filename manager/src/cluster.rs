//! The swarm as a group of managers: how it begins, who belongs to it, and how it recovers.
//!
//! `init` creates the first objects. Further managers join and leave through `membership`, and reach each
//! other through `managers`. After the loss of a majority, [`force_new_cluster`] continues with one manager.

pub mod force_new_cluster;
mod init;
pub(crate) mod managers;
pub(crate) mod membership;
mod network_defaults;
pub mod node_status;
pub(crate) mod store_wait;

pub use self::init::{FirstNode, Init, create};
pub use self::network_defaults::NetworkDefaults;
