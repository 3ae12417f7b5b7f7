//! Keeps the copy of a folder up to date, while others write to that copy. See `docs/internals/volumes.md`.
//!
//! ```text
//! pack      a folder → a tar archive with gzip
//! names     a laptop's names of files → those that a checkout on Linux has
//! index     an archive → its paths, with their owners, modes and hashes
//! origin    the checkout that each path comes from
//! merge     the delivered index, the new one and the copy → steps, or conflicts
//! target    the copy on disk, in which no symlink is followed
//! deliver   carries the steps out
//! ```
//!
//! Invariant: no delivery destroys what somebody has written to the copy, or drops what its sender never had.

#![cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only nodes deliver"))]

mod carry;
#[cfg(target_os = "linux")]
mod deliver;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod index;
mod lookalike;
#[cfg(target_os = "linux")]
mod merge;
pub mod names;
mod origin;
mod pack;
#[cfg(target_os = "linux")]
mod target;
#[cfg(test)]
mod tests;

pub use carry::carry_over;
#[cfg(target_os = "linux")]
pub use deliver::{Delivery, Error, LOCK, STATE_FILES};
pub use index::{Access, Index};
pub use lookalike::find_lookalike;
#[cfg(target_os = "linux")]
pub use merge::Preview;
pub use origin::Checkout;
pub use pack::{Folder, Kind, LocalTree, Metadata, Tree};

/// The most bytes of files that a folder may have.
pub const MAX_BYTES: u64 = 1 << 30;
/// The most bytes that an archive in a config has without its compression.
pub const MAX_SMALL_BYTES: u64 = 32 << 20;
/// The most files, folders and symlinks.
pub const MAX_ENTRIES: usize = 500_000;
