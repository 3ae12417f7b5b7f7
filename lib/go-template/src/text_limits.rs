//! Limits the texts that functions build.

use anyhow::{Result, ensure};

/// Texts double quickly in a loop.
const MAX_TEXT_BYTES: usize = 4 << 20;
/// The most spaces that `pad` and `printf` add.
pub const MAX_SPACES: u64 = 10_000;

pub fn check_length(name: &str, bytes: usize) -> Result<()> {
    ensure!(bytes <= MAX_TEXT_BYTES, "{name}: the text gets too long, more than {MAX_TEXT_BYTES} bytes");
    Ok(())
}
