//! Compose projects and stacks.

mod config;
pub mod docker_client;
