//! The swarm as a group of managers. `init` creates the first objects, and further managers join and leave through
//! `membership`.

pub(crate) mod init;
pub(crate) mod membership;
mod network_defaults;
pub mod node_status;

pub use self::init::{FirstNode, Init, create};
pub use self::network_defaults::NetworkDefaults;
