//! The runtime with a real containerd, runc, registry and cgroups.
//!
//! Needs root and the Debian packages containerd, runc, docker-registry, busybox-static, iproute2 and procps. A missing one
//! fails the tests.

#![allow(clippy::unwrap_used, reason = "tests")]

mod auto_prune;
mod busy_registry;
mod copies;
mod cost;
mod crash;
mod damage;
mod failures;
mod health;
mod image;
mod lifecycle;
mod node;
mod output;
mod plugin;
mod privileges;
mod pulling;
mod registry;
mod secrets;
mod settings;
mod user_volumes;
mod volumes;
