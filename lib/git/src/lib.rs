//! Runs git against a repository that is not trusted. See `docs/internals/delivery.md`.
//!
//! A [`Remote`] is an [`Address`] with a reference and a [`Credential`]. It tells its newest commit, and checks that out.
//! Dropping the future of a call ends its git.
//!
//! Invariant: git runs as [`USER`], reads no configuration, and gets no secret in an argument or on a disk.

mod address;
mod checkout;
mod credential;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod process;
mod remote;

pub use address::{Address, Scheme};
pub use checkout::Checkout;
pub use credential::{Credential, known_hosts};
pub use error::Error;
pub use process::inherited_environment;
pub use remote::{Remote, check_reference_name};

/// The user `nobody`, whom ssh finds in every system's list of users.
pub const USER: u32 = 65534;
/// A group that Debian reserves and nothing has. The other processes of [`USER`] lack it, and so cannot inspect ours.
pub const GROUP: u32 = 65533;
/// The size of the file system on which callers check out.
pub const MAX_CHECKOUT_BYTES: u64 = 256 << 20;
