//! `swarmctl`, Docker's client and other programs drive the daemon.

pub mod bad_input;
pub mod commands;
mod compose;
pub mod engine_api;
mod events;
mod other_clients;
mod pasted_commands;
mod same_as_dockerd;
mod sdks;
mod testcontainers;
