//! The server on loopback sockets, between raw clients and tasks that echo or fail.

#![expect(clippy::disallowed_methods, reason = "spawned tasks end with the runtime of their test")]

mod answers;
mod certificates;
mod compression;
mod connection_logins;
mod cors;
mod differential;
mod expectations;
mod forward_auth;
mod forwarding;
mod limits;
mod logs;
mod passthrough;
mod prefixes;
mod protections;
mod proxy_protocol;
mod retries;
mod revocation;
mod routing;
mod scripted;
mod setup;
mod streams;
mod switching;
mod targets;
mod task_tls;
mod tasks;
mod tls;
mod upgrades;
