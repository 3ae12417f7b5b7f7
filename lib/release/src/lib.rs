//! Finds and verifies the files of a release.
//!
//! A release is a [`Folder`] whose `SHA256SUMS` is also its [`Index`]: the name of each [`Package`] gives its
//! version, architecture and format. The index has a [`Signature`], so a [`Key`] vouches for every file.

mod digest;
#[cfg(any(test, feature = "fixtures", feature = "fuzzing"))]
pub mod fixtures;
mod folder;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod index;
mod key;
mod package;
mod signature;
mod version;

pub use digest::Digest;
pub use folder::{Folder, FolderError};
pub use index::{File, Index, IndexError};
pub use key::{InvalidKey, Key, KeyId};
pub use package::{Architecture, Format, Package};
pub use signature::{Signature, SignatureError};
pub use version::Version;

/// The name of the index in a release's folder.
pub const INDEX: &str = "SHA256SUMS";
/// The name of the index's signature.
pub const SIGNATURE: &str = "SHA256SUMS.minisig";
/// The name of the key with which a release claims to be signed.
pub const KEY: &str = "minisign.pub";
/// The file in which an installation remembers the key of its release, below its prefix.
pub const INSTALLED_KEY: &str = "share/swarmd/release-key";
/// The name of the install script in a release's folder.
pub const INSTALL_SCRIPT: &str = "install.sh";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{value:?} is not {expected}")]
pub struct ParseError {
    value: String,
    expected: &'static str,
}

impl ParseError {
    fn new(value: &str, expected: &'static str) -> Self {
        Self { value: value.to_owned(), expected }
    }
}
