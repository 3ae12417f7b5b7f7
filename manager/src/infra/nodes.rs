//! The manager's side of its connections with nodes. Nodes open all of them, and `sessions` knows which nodes are
//! connected here.
//!
//! `liveness` notices when a node falls silent, and `fanout` sends changes to many nodes. Questions, tunnels and the
//! subscriptions of the `logbroker` reach a node as `requests`.

pub(crate) mod fanout;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod grants;
pub(crate) mod liveness;
pub(crate) mod logbroker;
pub(crate) mod rate_limit;
pub(crate) mod replaced;
pub(crate) mod requests;
pub(crate) mod sessions;
pub(crate) mod streams;
pub(crate) mod throttle;
