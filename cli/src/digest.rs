//! Writes SHA-256 digests as images have them: `sha256:…`.

use std::io::{self, Read};

use sha2::{Digest as _, Sha256};

const BUFFER_BYTES: usize = 32 << 10;

pub fn of(bytes: &[u8]) -> String {
    finish(Sha256::new_with_prefix(bytes))
}

pub fn finish(hash: Sha256) -> String {
    hash.finalize().iter().fold("sha256:".into(), |text, byte| format!("{text}{byte:02x}"))
}

/// Adds all bytes of `reader` to the hash.
pub fn add(hash: &mut Sha256, mut reader: impl Read) -> io::Result<()> {
    let mut buffer = [0; BUFFER_BYTES];
    while let length @ 1.. = reader.read(&mut buffer)? {
        hash.update(&buffer[..length]);
    }
    Ok(())
}
