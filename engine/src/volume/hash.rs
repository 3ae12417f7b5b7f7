//! Derives the names of unnamed volumes, and the fingerprints of their files.

use std::fmt::Write as _;

use sha2::{Digest as _, Sha256};

/// 64 hexadecimal digits that depend only on `parts`.
pub(crate) fn digest(parts: &[&[u8]]) -> String {
    Sha256::digest(parts.join(&0)).iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
