//! Tests the control loops with the real state machine: each planner alone, and all together with simulated workers.

#![allow(clippy::unwrap_used, reason = "tests")]

mod addresses;
mod allocator;
mod chain;
mod driver;
mod node_trouble;
mod orchestrator;
mod ports;
mod properties;
mod restart;
mod rolemanager;
mod scheduler;
mod size;
mod support;
mod update;
