//! Converts messages to the model and back. All untyped input becomes typed here.
//!
//! Incoming messages are checked once, here, and an error names the path of the wrong field. Missing fields get no
//! values except the defaults of the protocol (the zero of an enum, an empty list, the delay of a policy). Settings
//! that are not supported yet are refused and never ignored.
//!
//! Invariant: an object that is written and read again is unchanged.

mod account;
mod acme;
mod autoscale;
mod backup;
mod cluster;
mod container;
mod copy;
mod data;
mod enums;
mod generic;
mod health;
mod host_certificate;
mod job;
mod keyring;
mod lease;
mod network;
mod node;
mod notify_target;
mod oidc;
mod policy;
mod port;
mod recovery;
mod route;
mod scalar;
mod service;
mod source;
mod spec;
mod stack;
mod stack_data;
mod standby;
mod swarm_image;
mod task;
mod timeline;
mod upgrade;
mod volume;
mod volume_operation;
mod wireguard;

pub use scalar::duration;

pub use crate::field::{Error, Within};
