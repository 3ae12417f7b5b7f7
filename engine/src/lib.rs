//! What runs on one machine: containers with their images, volumes and logs, and their networks and name servers.

pub mod backoff;
pub mod dns;
pub mod endpoints;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod kernel;
pub mod logs;
pub mod network;
pub mod published_ports;
mod resolv_conf;
pub mod runtime;
pub mod task_network;
pub mod timed;
pub mod unused_images;
