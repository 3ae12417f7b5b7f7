//! Arbitrary objects of the model: all that may be kept and sent.

mod account;
mod cluster;
mod container;
mod data;
mod keyring;
mod network;
mod node;
mod part;
mod service;
mod source;
mod stack;
mod swarm_image;
mod task;

pub use account::{dashboard, oidc_provider, policy_limit, token};
pub use cluster::cluster;
pub use data::{data_object, volume};
pub use keyring::keyring;
pub use network::network;
pub use node::node;
pub use service::service;
pub use source::source;
pub use stack::{revision, stack};
pub use swarm_image::swarm_image;
pub use task::task;
