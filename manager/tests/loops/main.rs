//! Tests the control loops with the real state machine: each planner alone, and all together with simulated workers.

#![allow(clippy::unwrap_used, reason = "tests")]

mod addresses;
mod allocator;
mod at_most_one;
mod chain;
mod conditions;
mod convergence;
mod dependencies;
mod driver;
mod eviction;
mod global_updates;
mod hand_changes;
mod handover;
mod images;
mod incremental;
mod jobs;
mod lives;
mod missing_paths;
mod node_trouble;
mod orchestrator;
mod own_data;
mod ports;
mod properties;
mod rebalance;
mod requirements;
mod restart;
mod rolemanager;
mod rollback;
mod scheduler;
mod schedules;
mod simulation;
mod size;
mod slots_that_stay;
mod stack_commands;
mod stacks;
mod support;
mod update;
mod volumes;
