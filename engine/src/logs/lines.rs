//! Splits the output of a container into lines.

use std::io::{self, BufRead, Read};

/// Longer lines are split, as in Docker.
pub(super) const LINE_BYTES: usize = proto::long_lines::PART_BYTES;
pub(super) const READ_BYTES: usize = 32 << 10;

/// Reads `input` to its end. After each read, `emit` gets the complete lines and the full parts of a long line.
pub(super) fn pump(mut input: impl Read, mut emit: impl FnMut(&[u8])) {
    let (mut buffer, mut filled) = (vec![0; READ_BYTES], 0);
    loop {
        let length = match input.read(&mut buffer[filled..]) {
            Ok(0) => break,
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(_) => break,
        };
        let newline = buffer[filled..filled + length].iter().rposition(|byte| *byte == b'\n');
        let lines = newline.map_or(0, |index| filled + index + 1);
        filled += length;
        let whole = filled - (filled - lines) % LINE_BYTES;
        if whole > 0 {
            emit(&buffer[..whole]);
            buffer.copy_within(whole..filled, 0);
            filled -= whole;
        }
    }
    if filled > 0 {
        emit(&buffer[..filled]);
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
