//! The JSON of Docker's API: the types of its [answers](answer), their conversion from the swarm's objects, and the
//! [reader](read) of requests.

pub mod answer;
pub mod cluster;
mod container;
mod data;
pub mod detach_keys;
mod empty;
pub mod event;
mod field_names;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod labels;
pub mod network;
pub mod node;
mod object;
mod parts;
pub mod port;
pub mod read;
pub mod service;
pub mod task;
pub mod units;

pub use data::data_object;
pub use empty::non_empty;
pub use field_names::json_field;
pub use units::{NEVER, capitalized, timestamp};
