//! Finds the request lines in HTTP/1 (RFC 9112). Whether a request is valid, and how long its body is, is left to hyper.

use http::Request;
use http::header::UPGRADE;
use hyper::body::Body;
use memchr::memchr;

use super::{Step, escape};
use crate::server::headers::MAX_HEAD_BYTES;

/// The line break after the data of a chunk.
const CHUNK_END_BYTES: u64 = 2;

#[derive(Clone, Copy)]
pub enum Position {
    /// The first `searched` bytes of the line are known not to end it.
    RequestLine {
        searched: usize,
    },
    /// `is_blank` says whether the current line is empty so far.
    Fields {
        section: Section,
        is_blank: bool,
    },
    /// hyper has got a whole head, and has not yet said what follows.
    AfterHead,
    Body {
        remaining: u64,
    },
    ChunkSize {
        size: u64,
    },
    ChunkExtension {
        size: u64,
    },
    Chunk {
        remaining: u64,
    },
    /// The rest of the connection passes unchanged.
    Opaque,
}

#[derive(Clone, Copy)]
pub enum Section {
    Headers,
    Trailers,
}

impl Position {
    pub const NEXT_REQUEST: Self = Self::RequestLine { searched: 0 };
    const NEXT_CHUNK: Self = Self::ChunkSize { size: 0 };

    pub fn follow<B: Body>(&mut self, request: &Request<B>) {
        let may_switch_protocols = request.headers().contains_key(UPGRADE);
        *self = match (*self, request.body().size_hint().exact()) {
            (Self::AfterHead, _) if may_switch_protocols => Self::Opaque,
            (Self::AfterHead, Some(0)) => Self::NEXT_REQUEST,
            (Self::AfterHead, Some(remaining)) => Self::Body { remaining },
            (Self::AfterHead, None) => Self::NEXT_CHUNK,
            _ => Self::Opaque,
        };
    }

    pub(super) fn step(&mut self, input: &[u8]) -> Step {
        let (next, step) = match *self {
            Self::RequestLine { searched } => request_line(input, searched),
            Self::Fields { section, is_blank } => field_line(input, section, is_blank),
            Self::Body { remaining } => match skip(input, remaining) {
                (0, step) => (Self::NEXT_REQUEST, step),
                (remaining, step) => (Self::Body { remaining }, step),
            },
            Self::ChunkSize { size } => chunk_size(input[0], size),
            Self::ChunkExtension { size } => chunk_extension(input, size),
            Self::Chunk { remaining } => match skip(input, remaining) {
                (0, step) => (Self::NEXT_CHUNK, step),
                (remaining, step) => (Self::Chunk { remaining }, step),
            },
            Self::AfterHead | Self::Opaque => (Self::Opaque, Step::Pass(input.len())),
        };
        *self = next;
        step
    }
}

fn request_line(input: &[u8], searched: usize) -> (Position, Step) {
    // Any control character ends the line, so that hyper refuses another protocol at once.
    let Some(end) = input.iter().skip(searched).position(|byte| *byte < b' ').map(|end| searched + end)
    else {
        return if input.len() > MAX_HEAD_BYTES as usize {
            (Position::Opaque, Step::Pass(input.len()))
        } else {
            (Position::RequestLine { searched: input.len() }, Step::NeedMore)
        };
    };
    // Empty lines may precede a request.
    if end == 0 {
        return (Position::NEXT_REQUEST, Step::Pass(1));
    }

    let line = &input[..end];
    let method_bytes = memchr(b' ', line).unwrap_or(end);
    let (method, rest) = line.split_at(method_bytes);
    let step = match escape(rest) {
        Some(escaped) => Step::Replace(end, [method, &escaped].concat()),
        None => Step::Pass(end),
    };
    (Position::Fields { section: Section::Headers, is_blank: false }, step)
}

fn field_line(input: &[u8], section: Section, is_blank: bool) -> (Position, Step) {
    let end = memchr(b'\n', input);
    let is_blank = is_blank && matches!(&input[..end.unwrap_or(input.len())], b"" | b"\r");

    match (end, section) {
        (None, _) => (Position::Fields { section, is_blank }, Step::Pass(input.len())),
        (Some(end), Section::Headers) if is_blank => (Position::AfterHead, Step::PassAndPause(end + 1)),
        (Some(end), Section::Trailers) if is_blank => (Position::NEXT_REQUEST, Step::Pass(end + 1)),
        (Some(end), _) => (Position::Fields { section, is_blank: true }, Step::Pass(end + 1)),
    }
}

fn chunk_size(byte: u8, size: u64) -> (Position, Step) {
    let Some(digit) = char::from(byte).to_digit(16) else {
        return (Position::ChunkExtension { size }, Step::Pass(0));
    };

    let size = size.checked_mul(16).map(|size| size + u64::from(digit));
    (size.map_or(Position::Opaque, |size| Position::ChunkSize { size }), Step::Pass(1))
}

fn chunk_extension(input: &[u8], size: u64) -> (Position, Step) {
    let Some(end) = memchr(b'\n', input) else {
        return (Position::ChunkExtension { size }, Step::Pass(input.len()));
    };

    let next = match size {
        0 => Position::Fields { section: Section::Trailers, is_blank: true },
        _ => Position::Chunk { remaining: size.saturating_add(CHUNK_END_BYTES) },
    };
    (next, Step::Pass(end + 1))
}

/// Passes up to `wanted` bytes, and returns how many are still to come.
fn skip(input: &[u8], wanted: u64) -> (u64, Step) {
    let count = usize::try_from(wanted).unwrap_or(usize::MAX).min(input.len());
    (wanted - count as u64, Step::Pass(count))
}
