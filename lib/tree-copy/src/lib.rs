//! Copies trees of files while they are in use, and later only their changes.
//!
//! A [`Sender`] makes passes over a group of trees. Their [`SideCopy`]s apply the changes, in the same process
//! or through [`receive()`] at the far end of a stream. The caller keeps the trees still for the last pass.
//! All calls block, and need root. `docs/internals/tree-copy.md` explains the method.
//!
//! | Module | Job |
//! |---|---|
//! | `tree` | reads a tree that others may change, without ever leaving it |
//! | `send` | compares a tree with the index of its copy |
//! | `protocol`, `frame` | the messages between both sides, and their encoding |
//! | `receive` | applies changes, and commits generations |

mod disk;
mod entry;
mod error;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod path;
mod progress;
mod protocol;
mod receive;
mod send;
mod spool;
#[cfg(test)]
mod tests;
mod tree;

pub use disk::available;
pub use error::{Error, Result};
pub use progress::{Observer, Progress};
pub use protocol::Generation;
pub use receive::{Mode, SideCopy, receive};
pub use send::{Prediction, Report, Sender, Source};
pub use tree::walk::{Usage, measure};
