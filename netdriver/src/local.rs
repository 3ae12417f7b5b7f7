//! The networks of one machine, whose devices are in the host's namespace. See `docs/internals/networking.md`.

pub mod admission;
pub mod devices;
pub mod host_access;
pub mod interfaces;
pub mod port_socket;
pub mod table;
