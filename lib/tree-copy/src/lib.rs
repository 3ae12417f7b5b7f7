//! Copies trees of files while they are in use, and later only their changes.
//!
//! A [`Sender`] makes passes over a group of trees. Their [`SideCopy`]s apply the changes, in the same process
//! or through [`receive()`] at the far end of a stream. The caller keeps the trees still for the last pass.
//! All calls block, and need root. `docs/internals/volume-copies.md#passes` explains the method.
//!
//! | Module | Job |
//! |---|---|
//! | `tree` | reads a tree that others may change, without ever leaving it |
//! | `send` | compares a tree with the index of its copy |
//! | `protocol`, `frame` | the messages between both sides, and their encoding |
//! | `receive` | applies changes, and commits generations |
//! | `history` | keeps what a commit replaces; `thin` limits that, and `rewind` brings it back |

mod disk;
mod emit;
mod entry;
mod error;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod history;
mod path;
mod progress;
mod protocol;
mod receive;
mod rewind;
mod send;
mod spool;
#[cfg(test)]
mod tests;
mod thin;
mod tree;

pub use disk::{available, require};
pub use error::{Error, Result};
pub use history::retention::Retention;
pub use progress::{Observer, Progress};
pub use protocol::Generation;
pub use receive::{Mode, SideCopy, receive};
pub use rewind::{Point, TreeAtPoint, can_clone, extract, points, rewind};
pub use send::{Prediction, Report, Sender, Source};
pub use thin::{Thinned, thin};
pub use tree::walk::{Usage, measure};
