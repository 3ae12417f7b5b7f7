//! Percent-encodes the bytes of a request's target that hyper would refuse. See `docs/internals/routes.md#targets`.
//!
//! Scripts send `?query=up{job="a"}` as it is, and servers accept that. hyper has no setting for it, so this reader
//! sits between the socket and hyper. `http1` and `http2` find the targets.
//!
//! Invariant: only targets change. A scanner that is not sure where it is passes all further bytes on unchanged.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod http1;
mod http2;
mod huffman;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use http::Request;
use hyper::body::Body;
use parking_lot::Mutex;
use percent_encoding::percent_encode_byte;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Follows what one client sends.
#[derive(Default)]
pub struct Scanner {
    position: Mutex<Position>,
    /// Cancelled when the connection should take no further requests.
    pub spent: CancellationToken,
}

#[derive(Default)]
enum Position {
    #[default]
    Start,
    Http1(http1::Position),
    Http2(http2::Position),
}

/// A scanner's decision about the first bytes of the input.
enum Step {
    Pass(usize),
    /// hyper must read these bytes before the next step.
    PassAndPause(usize),
    Replace(usize, Vec<u8>),
    NeedMore,
}

/// The first `unchanged` bytes pass, and `replacement` stands for the next `replaced` ones.
#[derive(Default)]
struct Scan {
    unchanged: usize,
    replaced: usize,
    replacement: Vec<u8>,
}

impl Scanner {
    /// Call this for each request, before hyper reads on. The scanner has no opinion of its own on a body's length.
    pub fn follow<B: Body>(&self, request: &Request<B>) {
        if let Position::Http1(position) = &mut *self.position.lock() {
            position.follow(request);
        }
    }

    fn scan(&self, input: &[u8]) -> Scan {
        let mut position = self.position.lock();
        let mut scan = Scan::default();

        while scan.unchanged < input.len() {
            match position.step(&input[scan.unchanged..], &self.spent) {
                Step::Pass(count) => scan.unchanged += count,
                Step::PassAndPause(count) => return Scan { unchanged: scan.unchanged + count, ..scan },
                Step::Replace(replaced, replacement) => return Scan { replaced, replacement, ..scan },
                Step::NeedMore => break,
            }
        }
        scan
    }
}

impl Position {
    fn step(&mut self, input: &[u8], spent: &CancellationToken) -> Step {
        match self {
            Self::Http1(position) => position.step(input),
            Self::Http2(position) => position.step(input, spent),
            Self::Start if input.starts_with(HTTP2_PREFACE) => {
                *self = Self::Http2(http2::Position::default());
                Step::Pass(HTTP2_PREFACE.len())
            }
            Self::Start if HTTP2_PREFACE.starts_with(input) => Step::NeedMore,
            Self::Start => {
                *self = Self::Http1(http1::Position::NEXT_REQUEST);
                Step::Pass(0)
            }
        }
    }
}

/// Returns `None` if there is nothing to encode. Spaces and control characters stay, so that hyper refuses them.
fn escape(target: &[u8]) -> Option<Vec<u8>> {
    let is_utf8 = str::from_utf8(target).is_ok();
    if is_utf8 && !target.iter().any(|byte| matches!(byte, b'"' | b'<' | b'>' | b'`')) {
        return None;
    }

    let mut escaped = Vec::with_capacity(target.len());
    let mut is_query = false;
    for &byte in target {
        is_query |= byte == b'?';
        let is_refused = match byte {
            b'<' | b'>' => true,
            b'"' => is_query,
            b'`' => !is_query,
            0x80.. => !is_utf8,
            _ => false,
        };

        if is_refused {
            escaped.extend(percent_encode_byte(byte).bytes());
        } else {
            escaped.push(byte);
        }
    }
    (escaped != target).then_some(escaped)
}

/// A client's stream. Most reads go straight into hyper's buffer, and are only looked at.
pub struct Escaping<S> {
    stream: S,
    scanner: Arc<Scanner>,
    /// Scanned bytes that hyper has not read yet.
    ready: BytesMut,
    /// The bytes after those, which the scanner has not passed yet.
    held: BytesMut,
}

impl<S> Escaping<S> {
    pub fn new(stream: S, scanner: Arc<Scanner>) -> Self {
        Self { stream, scanner, ready: BytesMut::new(), held: BytesMut::new() }
    }

    fn scan_held(&mut self) {
        let Scan { unchanged, replaced, replacement } = self.scanner.scan(&self.held);
        self.ready.extend_from_slice(&self.held[..unchanged]);
        self.ready.extend_from_slice(&replacement);
        consume(&mut self.held, unchanged + replaced);
    }

    /// Scans what has just been read into `buffer` from `start` on, and takes back all that cannot stay there.
    fn scan_in_place(&mut self, buffer: &mut ReadBuf<'_>, start: usize) {
        let new = &buffer.filled()[start..];
        let scan = if self.held.is_empty() { self.scanner.scan(new) } else { Scan::default() };

        self.ready.extend_from_slice(&scan.replacement);
        self.held.extend_from_slice(&new[scan.unchanged + scan.replaced..]);
        buffer.set_filled(start + scan.unchanged);
    }
}

/// An idle connection keeps no buffer.
fn consume(bytes: &mut BytesMut, count: usize) {
    bytes.advance(count);
    if bytes.is_empty() {
        *bytes = BytesMut::new();
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Escaping<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let start = buffer.filled().len();

        while buffer.filled().len() == start && buffer.remaining() > 0 {
            if this.ready.is_empty() && !this.held.is_empty() {
                this.scan_held();
            }
            if !this.ready.is_empty() {
                let count = this.ready.len().min(buffer.remaining());
                buffer.put_slice(&this.ready[..count]);
                consume(&mut this.ready, count);
                break;
            }

            ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            if buffer.filled().len() > start {
                this.scan_in_place(buffer, start);
            } else if this.held.is_empty() {
                break;
            } else {
                // The client has left in the middle of a line or a frame.
                this.ready = std::mem::take(&mut this.held);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Escaping<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
