//! The worker with fake managers, a fake runtime and a fake kernel.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod data;
mod diagnosis;
mod dns;
mod drain;
mod encryption;
mod forwarding;
mod full_disk;
mod health;
mod kernel;
mod life;
mod logs;
mod manager;
mod names;
mod network;
mod network_modes;
mod node;
mod owners;
mod real_kernel;
mod restart;
mod sessions;
mod tunnels;
mod wait;
