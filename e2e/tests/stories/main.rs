//! User stories on real processes: each module is a topic, each test a story.

#![allow(clippy::unwrap_used, reason = "a story that cannot go on has failed")]

mod clients;
mod dashboard;
mod data;
mod demo;
mod getting_started;
mod golden;
mod grpc;
mod lab;
mod local;
mod networks;
mod security;
mod services;
mod side_by_side;
mod stacks;
mod swarm;
mod wear;
