//! Runs sops, which owns the format of encrypted files in a repository. See `docs/internals/delivery.md`.
//!
//! [`Encrypted::recognize`] tells such a file by its content, and [`Encrypted::decrypt`] pipes it through sops.
//!
//! Invariant: cleartext appears in no error and on no disk.

mod decrypt;
mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

pub use decrypt::Error;
pub use file::{Encrypted, Format};

pub const PROGRAM: &str = "sops";
