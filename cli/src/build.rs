//! Builds the image of a project's service: through the daemon's Engine API, or with a tool on this machine.
//!
//! A builder runs a Dockerfile as root, in the network of its machine. So a token, which has no power over a node, builds
//! where `swarmctl` runs, and uploads only the result.

mod context;
pub(crate) mod daemon;
pub(crate) mod ignore;
mod input;
mod output;
mod secrets;
mod sources;
pub(crate) mod tool;

pub use input::{InputDigests, input_digests};
