//! Both ends of the tunnels through which managers reach a node. See `docs/node-requests.md`.
//!
//! This file has the requests about containers that a tunnel may carry. `restricted` answers them on the node, and `remote` passes
//! them on for Docker's clients on a manager.

mod client;
pub mod remote;
pub mod restricted;
mod task_name;

#[cfg(any(test, feature = "fuzzing"))]
pub use task_name::TASK_NAMES;

/// The request is `/containers/{id}/{action}`.
pub fn is_container_action(method: &str, action: &str) -> bool {
    matches!(
        (method, action),
        ("GET", "json" | "top" | "stats")
            | ("GET" | "HEAD" | "PUT", "archive")
            | ("POST", "attach" | "resize" | "kill" | "wait" | "exec")
    )
}

/// The request is `/exec/{id}/{action}`.
fn is_exec_action(method: &str, action: &str) -> bool {
    matches!((method, action), ("GET", "json") | ("POST", "start" | "resize" | "kill"))
}
