//! Tests of the driver on a real kernel.

#![allow(clippy::unwrap_used, reason = "tests")]

mod bridges;
mod closed;
mod diagnosis;
mod drivers;
mod encryption;
mod fence;
mod forwarding;
mod gateway;
mod guest;
mod kill_points;
mod lab;
mod leaks;
mod local_lab;
mod local_ports;
mod machine;
mod overlay;
mod pings;
mod policy;
mod recovery;
mod refusals;
mod sctp;
mod services;
mod stacked;
mod task_ports;
mod wireguard;
