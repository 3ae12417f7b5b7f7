//! The lowest floor: what is allowed and what follows from the swarm's objects. Nothing here does I/O, or keeps state
//! between calls.
//!
//! | module | says |
//! |---|---|
//! | `rights` | which settings a token may use |
//! | `edit` | whether a spec fits the other objects, and writes it within the caller's transaction |
//! | `protections` | which logins and rules a deploy or a rollback must keep |
//! | `addresses`, `stale_addresses`, `published_ports`, `routes` | which addresses, ports and host names are free |
//! | [`validate`] | whether a spec is valid by itself |
//! | [`tasks`] | how slots, restarts, jobs and updates proceed |
//! | `placement` | which nodes suit a task |
//! | `capabilities` | what the nodes must be able to do |
//! | [`volumes`] | where a task's data is |
//! | `availability`, `heartbeat` | whether a node takes tasks, and when it counts as silent |
//! | `backup_credentials` | which secrets belong to backup targets |
//! | `condition`, `timeline` | how a problem is worded, and how old something is |

pub(crate) mod addresses;
pub(crate) mod availability;
pub(crate) mod backup_credentials;
pub(crate) mod capabilities;
pub(crate) mod condition;
pub(crate) mod edit;
pub(crate) mod heartbeat;
pub(crate) mod placement;
pub(crate) mod protections;
pub(crate) mod published_ports;
pub(crate) mod rights;
pub(crate) mod routes;
pub(crate) mod source_secrets;
pub(crate) mod stale_addresses;
pub mod tasks;
pub(crate) mod timeline;
pub mod validate;
pub mod volumes;
