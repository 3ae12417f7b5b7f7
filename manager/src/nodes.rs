//! The manager's side of its connections with nodes. Nodes open all of them, and `sessions` knows which
//! nodes are connected here.
//!
//! The `dispatcher` sends a node its tasks and receives their states, and `liveness` notices when a node falls
//! silent. Questions, tunnels and the subscriptions of the `logbroker` reach a node as `requests`.

pub(crate) mod dispatcher;
pub(crate) mod fanout;
#[cfg(test)]
pub(crate) mod fixtures;
pub(crate) mod grants;
pub(crate) mod heartbeat;
pub(crate) mod liveness;
pub(crate) mod logbroker;
pub(crate) mod rate_limit;
pub(crate) mod replaced;
pub(crate) mod requests;
pub(crate) mod sessions;
pub(crate) mod streams;
pub(crate) mod throttle;
