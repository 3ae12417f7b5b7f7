//! The compact encoding of endpoints in the network directory: `EndpointBatch` in `swarm/network.proto`.
//!
//! Every node of a network learns every task on it. Most of an endpoint repeats its node or its service, or follows from
//! other fields. So the [`Encoder`] sends these parts once, and refers to them by number.
//!
//! Invariant: a [`Decoder`] that has read all batches since a reset returns exactly the changes that were encoded.

mod decoder;
mod encoder;
mod row;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use proto::network::Endpoint;

pub use decoder::{Decoder, Malformed, StreamDecoder};
pub use encoder::Encoder;

/// Endpoints by the id of their task. `None` removes one.
pub type Changes = BTreeMap<String, Option<Endpoint>>;

/// The flags in `EndpointBatch.changes`.
pub mod flags {
    pub const READY: u64 = 1;
    pub const STARTING: u64 = 2;
    pub const LOST: u64 = 4;
    pub const REMOVED: u64 = 8;
    /// The number of bits that the flags take.
    pub const BITS: u32 = 4;
}
