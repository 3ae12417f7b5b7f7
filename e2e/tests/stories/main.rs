//! User stories on real processes: each module is a topic, each test a story.

#![allow(clippy::unwrap_used, reason = "a story that cannot go on has failed")]

mod addresses;
mod autolock;
mod bad_input;
mod commands;
mod cut_off;
mod demo;
mod dumps;
mod encryption;
mod endurance;
mod engine_api;
mod expired_certificates;
mod external_ca;
mod firewalls;
mod foreign_certificates;
mod grpc;
mod health;
mod histories;
mod hostile;
mod idempotency;
mod idle;
mod intruder;
mod lab;
mod load_balancing;
mod main_job;
mod managers;
mod many_networks;
mod membership;
mod names;
mod placement;
mod published_ports;
mod quorum;
mod reads;
mod registry;
mod restart;
mod role_changes;
mod root_rotation;
mod shared;
mod tasks;
mod trace;
mod underlay;
mod upgrade;
mod wire;
