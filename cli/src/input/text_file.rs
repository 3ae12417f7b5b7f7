//! Reads text files, in all encodings and with all line ends that `text_encoding` knows.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
pub use text_encoding::decode;

/// Reads a file, whose lines end with `\n` in the result.
pub fn read(path: &Path) -> Result<String> {
    read_at_most(path, u64::MAX)
}

pub fn read_at_most(path: &Path, max_bytes: u64) -> Result<String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes));
    let length = read.with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        length as u64 <= max_bytes,
        "{} has more than {max_bytes} bytes: is it the right file?",
        path.display()
    );
    decode(&bytes).map_err(|error| anyhow!("{}: {error}", path.display()))
}

/// Removes white space and byte order marks around `text`, which remain when a key or token is copied from a file.
pub fn trimmed(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Returns whether `c` is white space or a byte order mark.
pub fn is_blank(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}
