//! Both ends of the tunnels through which managers reach a node. See `docs/internals/node-requests.md`.
//!
//! `routes` marks the requests that a tunnel may carry. `restricted` answers them on the node, and `remote` forwards them for
//! Docker's clients on a manager.

pub mod remote;
pub mod restricted;
mod task_name;

#[cfg(any(test, feature = "fuzzing"))]
pub use task_name::TASK_NAMES;
