//! The part of a snapshot file's header that a client reads. `raft_store::backup` has the format.

/// The number of bytes that [`is_sealed`] needs.
pub const PREFIX_BYTES: usize = 13;
/// The last of these bytes in a file that has a passphrase.
pub const SEALED: u8 = 1;

pub fn is_sealed(file: &[u8]) -> bool {
    file.get(PREFIX_BYTES - 1) == Some(&SEALED)
}
