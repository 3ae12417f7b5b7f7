//! Splits the output of a container into lines.

use std::io::{BufRead, ErrorKind, Read};

/// Longer lines are split, as in Docker.
pub(super) const LINE_BYTES: usize = proto::long_lines::PART_BYTES;
pub(super) const READ_BYTES: usize = 32 << 10;

/// Holds the unfinished line of one stream between two reads.
pub(super) struct Buffer {
    bytes: Vec<u8>,
    filled: usize,
}

impl Default for Buffer {
    fn default() -> Self {
        Self { bytes: vec![0; READ_BYTES], filled: 0 }
    }
}

impl Buffer {
    /// Reads once, and passes the complete lines and the full parts of a long line to `emit`. At the end of `input`, it passes the
    /// rest and returns false.
    pub(super) fn read(&mut self, mut input: impl Read, emit: impl FnOnce(&[u8])) -> bool {
        let length = match input.read(&mut self.bytes[self.filled..]) {
            Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::WouldBlock) => {
                return true;
            }
            read => read.unwrap_or(0),
        };
        let newline = self.bytes[self.filled..][..length].iter().rposition(|byte| *byte == b'\n');
        let lines = newline.map_or(0, |index| self.filled + index + 1);
        let filled = self.filled + length;
        self.filled = if length == 0 { 0 } else { (filled - lines) % LINE_BYTES };
        let whole = filled - self.filled;
        if whole > 0 {
            emit(&self.bytes[..whole]);
            self.bytes.copy_within(whole..filled, 0);
        }
        length > 0
    }
}

/// Returns the lines of `text` with their newlines, and long ones in parts.
pub(super) fn split(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    whole(text).flat_map(|line| line.chunks(LINE_BYTES))
}

/// Returns the lines of `text` with their newlines.
pub(super) fn whole(mut text: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let rest = text;
        // Unlike a search with an iterator, this compares many bytes at once.
        let length = text.skip_until(b'\n').ok().filter(|length| *length > 0)?;
        Some(&rest[..length])
    })
}
