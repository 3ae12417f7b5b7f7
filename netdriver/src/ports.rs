//! Published ports: the way of a connection from a port of the host to a task, and back. See `docs/guides/published-ports.md`.
//!
//! The host translates only the destination (`host_table`), so the task sees the client. The task's namespace sends the
//! replies back to the host through which the connection came (`task_tables`, `mesh_replies`, `links`).

pub mod addresses;
pub mod first_users;
pub mod host_table;
pub mod links;
pub mod mesh_replies;
pub mod programs;
pub(crate) mod proxy;
pub mod relay;
pub mod resend;
pub mod served;
pub mod stale_connections;
pub mod task_tables;
pub mod transaction;

/// The name of the nftables tables, in the host's namespace and in those of tasks.
pub const TABLE: &str = "swarmd_ports";
