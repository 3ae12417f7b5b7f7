//! Compresses a body as it passes.
//!
//! gzip is the only encoding, because every client accepts it. An encoder takes about 350 KiB, so encoders are reused
//! and their number is limited: beyond it, responses pass uncompressed.
//!
//! Invariant: the client can decode all that the task has sent so far, and a body that breaks off never gets
//! a valid end.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use zlib_rs::{Deflate, DeflateFlush, Status};

/// Level 1 has no Huffman tables of its own, and so makes much larger files.
const LEVEL: i32 = 2;

/// A window of 32 KiB. By zlib's convention, adding 16 selects the gzip format.
const WINDOW_BITS: u8 = 15 + 16;

const MAX_BODIES: usize = 512;
const MAX_IDLE_ENCODERS: usize = 16;

static BODIES: Semaphore = Semaphore::const_new(MAX_BODIES);

/// Making an encoder takes longer than compressing a small page.
static IDLE_ENCODERS: Mutex<Vec<Deflate>> = Mutex::new(Vec::new());

pub struct Gzip {
    /// A body holds an encoder only from its first frame to its last.
    encoder: Option<Deflate>,
    is_finished: bool,
    /// These wait until the end of the compressed data has been sent.
    trailers: Option<Frame<Bytes>>,
    _permit: SemaphorePermit<'static>,
}

impl Gzip {
    /// Returns `None` while too many bodies are being compressed.
    pub fn reserve() -> Option<Box<Self>> {
        let permit = BODIES.try_acquire().ok()?;
        Some(Box::new(Self { encoder: None, is_finished: false, trailers: None, _permit: permit }))
    }

    /// Returns whether the task's body has been read to its end.
    pub const fn is_finished(&self) -> bool {
        self.is_finished
    }

    pub const fn is_end_stream(&self) -> bool {
        self.is_finished && self.trailers.is_none()
    }

    pub fn poll_frame(
        &mut self,
        body: &mut Incoming,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        if self.is_finished {
            return Poll::Ready(self.trailers.take().map(Ok));
        }

        let frame = ready!(Pin::new(&mut *body).poll_frame(context)).transpose()?;
        let compressed = match frame.map(Frame::into_data) {
            Some(Ok(data)) if body.is_end_stream() => self.finish(&data),
            Some(Ok(data)) => {
                compress(self.encoder.get_or_insert_with(take_encoder), &data, DeflateFlush::SyncFlush)
            }
            Some(Err(trailers)) => {
                self.trailers = Some(trailers);
                self.finish(&[])
            }
            None => self.finish(&[]),
        };
        Poll::Ready(Some(Ok(Frame::data(compressed))))
    }

    fn finish(&mut self, data: &[u8]) -> Bytes {
        let mut encoder = self.encoder.take().unwrap_or_else(take_encoder);
        let compressed = compress(&mut encoder, data, DeflateFlush::Finish);
        self.is_finished = true;

        encoder.reset();
        let mut idle = IDLE_ENCODERS.lock();
        if idle.len() < MAX_IDLE_ENCODERS {
            idle.push(encoder);
        }
        compressed
    }
}

fn take_encoder() -> Deflate {
    let idle = IDLE_ENCODERS.lock().pop();
    idle.unwrap_or_else(|| Deflate::new(LEVEL, true, WINDOW_BITS))
}

fn compress(encoder: &mut Deflate, input: &[u8], flush: DeflateFlush) -> Bytes {
    let earlier_input = encoder.total_in();
    let earlier_output = encoder.total_out();
    let mut output = Vec::new();

    loop {
        let unread = &input[(encoder.total_in() - earlier_input) as usize..];
        let filled = output.len();
        output.resize(filled + input.len() / 2 + 64, 0);

        let status =
            encoder.compress(unread, &mut output[filled..], flush).expect("the stream is still open");
        let written = (encoder.total_out() - earlier_output) as usize;
        if status == Status::StreamEnd || written < output.len() {
            output.truncate(written);
            return output.into();
        }
    }
}
