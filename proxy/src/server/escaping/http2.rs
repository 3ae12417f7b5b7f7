//! Finds `:path` in the HEADERS frames of HTTP/2 (RFC 9113, and RFC 7541 for the fields).
//!
//! A new path is always spelled out, so this needs no copy of HPACK's dynamic table.

use std::ops::Range;

use tokio_util::sync::CancellationToken;

use super::{Step, escape, huffman};

const FRAME_HEADER_BYTES: usize = 9;
/// hyper accepts no larger frame.
const MAX_PAYLOAD_BYTES: usize = 16 << 10;

const HEADERS: u8 = 0x01;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The entries of the static table that have the name `:path`.
const PATH_INDEXES: [usize; 2] = [4, 5];
const HUFFMAN: u8 = 0x80;

#[derive(Default)]
pub struct Position {
    /// The bytes of the current frame that are still to come.
    remaining: usize,
}

/// The literal value of `:path`.
struct Path {
    /// Its place in the payload, with its length.
    range: Range<usize>,
    value: Vec<u8>,
    /// The client has added it to the dynamic table.
    is_indexed: bool,
}

impl Position {
    pub(super) fn step(&mut self, input: &[u8], spent: &CancellationToken) -> Step {
        if self.remaining > 0 {
            let count = self.remaining.min(input.len());
            self.remaining -= count;
            return Step::Pass(count);
        }

        let Some((header, rest)) = input.split_first_chunk::<FRAME_HEADER_BYTES>() else {
            return Step::NeedMore;
        };
        let [high, middle, low, kind, flags, ..] = *header;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        if kind != HEADERS || length > MAX_PAYLOAD_BYTES {
            self.remaining = length;
            return Step::Pass(FRAME_HEADER_BYTES);
        }

        let Some(payload) = rest.get(..length) else { return Step::NeedMore };
        let frame_bytes = FRAME_HEADER_BYTES + length;
        let Some(path) = find_path(payload, flags) else { return Step::Pass(frame_bytes) };
        let Some(frame) = with_escaped(header, payload, &path) else { return Step::Pass(frame_bytes) };

        // hyper's table now holds more bytes than the client's, and would drop an old entry too early.
        if path.is_indexed {
            spent.cancel();
        }
        Step::Replace(frame_bytes, frame)
    }
}

fn find_path(payload: &[u8], flags: u8) -> Option<Path> {
    let mut fields = Reader { bytes: payload, at: 0 };
    if flags & PADDED != 0 {
        let padding = usize::from(fields.byte()?);
        fields.bytes = &payload[..payload.len().checked_sub(padding)?];
    }
    if flags & PRIORITY != 0 {
        fields.at += PRIORITY_BYTES;
    }

    loop {
        let (index, is_indexed) = match *fields.bytes.get(fields.at)? {
            // An entry of a table, or a new size of the dynamic table.
            first @ (0x80.. | 0x20..0x40) => {
                fields.integer(if first >= 0x80 { 7 } else { 5 })?;
                continue;
            }
            0x40.. => (fields.integer(6)?, true),
            _ => (fields.integer(4)?, false),
        };

        let is_path = PATH_INDEXES.contains(&index) || (index == 0 && fields.text()? == b":path");
        let start = fields.at;
        if is_path {
            let value = fields.text()?;
            return Some(Path { range: start..fields.at, value, is_indexed });
        }
        fields.raw_text()?;
    }
}

/// Returns `None` if the frame can stay, or would become too large.
fn with_escaped(header: &[u8], payload: &[u8], path: &Path) -> Option<Vec<u8>> {
    let value = escape(&path.value)?;
    let before = &payload[..path.range.start];
    let after = &payload[path.range.end..];
    let payload = [before, &encoded_length(value.len()), &value, after].concat();

    let [_, length @ ..] = (payload.len() as u32).to_be_bytes();
    (payload.len() <= MAX_PAYLOAD_BYTES).then(|| [&length, &header[length.len()..], &payload].concat())
}

/// The length of a text without Huffman coding (RFC 7541, section 5.1).
fn encoded_length(length: usize) -> Vec<u8> {
    let Some(mut rest) = length.checked_sub(0x7f) else { return vec![length as u8] };

    let mut bytes = vec![0x7f];
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    fn byte(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.at)?;
        self.at += 1;
        Some(byte)
    }

    fn integer(&mut self, prefix_bits: u32) -> Option<usize> {
        let mask = (1 << prefix_bits) - 1;
        let mut value = usize::from(self.byte()?) & mask;
        if value < mask {
            return Some(value);
        }

        for shift in [0, 7, 14, 21] {
            let byte = self.byte()?;
            value += usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn raw_text(&mut self) -> Option<&'a [u8]> {
        let length = self.integer(7)?;
        let text = self.bytes.get(self.at..self.at + length)?;
        self.at += length;
        Some(text)
    }

    fn text(&mut self) -> Option<Vec<u8>> {
        let is_coded = self.bytes.get(self.at)? & HUFFMAN != 0;
        let text = self.raw_text()?;
        if is_coded { huffman::decode(text) } else { Some(text.to_vec()) }
    }
}
