//! Network policy, with real packets. The tests act as root in the sandboxes, like a task with `NET_ADMIN`.

mod barriers;
pub mod cluster;
mod egress;
mod inbound;
pub mod traffic;
