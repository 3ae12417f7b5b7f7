//! The rules for the swarm's objects, which the API and the control loops share.
//!
//! [`validate`] checks a spec by itself. `edit` checks it against the other objects, and writes it within the
//! caller's transaction. `placement` says which nodes suit a task, and `addresses` and `published_ports` find
//! free addresses and ports. Nothing here does I/O or keeps state between calls.

pub(crate) mod addresses;
pub(crate) mod capabilities;
pub(crate) mod edit;
pub(crate) mod orphaned_task;
pub(crate) mod placement;
pub(crate) mod published_ports;
pub mod validate;
