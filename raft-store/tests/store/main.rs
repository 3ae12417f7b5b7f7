//! Tests real stores on real disks, connected over TCP on the loopback device.

#![allow(clippy::unwrap_used, reason = "tests")]

mod common;
mod crash;
mod damage;
mod data;
mod failover;
mod force_new_cluster;
mod formats;
mod full_disk;
mod group;
mod memory;
mod reads;
mod resume;
mod seal;
mod snapshots;
mod speed;
