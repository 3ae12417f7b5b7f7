//! The runtime with a real containerd, runc, registry and control groups.
//!
//! Needs root and the Debian packages containerd, runc, docker-registry, busybox-static and iproute2. A missing one
//! fails the tests.

#![allow(clippy::unwrap_used, reason = "tests")]

mod busy_registry;
mod cost;
mod crash;
mod failures;
mod health;
mod image;
mod lifecycle;
mod node;
mod output;
mod pulling;
mod registry;
mod settings;
