//! The body of a request on its way to a task.
//!
//! Invariant: a task gets no more than the route's `max-body`, and never takes a cut body for a whole one.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::expect::Permission;
use super::received::Received;
use super::refusal::Refusal;

pub type RequestBody = Either<Full<Bytes>, Upload>;

#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    #[error("cannot read the request's body")]
    Client(#[from] hyper::Error),
    #[error("the request's body is larger than max-body")]
    TooLarge,
}

pub struct Progress {
    last: Mutex<Instant>,
    is_complete: AtomicBool,
    max_bytes: u64,
    refusal: OnceLock<Refusal>,
}

impl Progress {
    pub fn new(body: &Received, max_bytes: Option<u64>) -> Arc<Self> {
        Arc::new(Self {
            last: Instant::now().into(),
            is_complete: body.is_end_stream().into(),
            max_bytes: max_bytes.unwrap_or(u64::MAX),
            refusal: OnceLock::new(),
        })
    }

    /// The time at which the last part of the request arrived.
    pub fn last(&self) -> Instant {
        *self.last.lock()
    }

    /// The answer for a client whose body has turned out to be too large or broken.
    pub fn refusal(&self) -> Option<Refusal> {
        self.refusal.get().copied()
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed)
    }
}

/// A client's body, which reports its progress.
pub struct Upload {
    body: Received,
    progress: Arc<Progress>,
    received_bytes: u64,
    /// The body is not read until this completes.
    pub permission: Option<Permission>,
}

impl Upload {
    pub const fn new(body: Received, progress: Arc<Progress>) -> Self {
        Self { body, progress, received_bytes: 0, permission: None }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if let Some(permission) = &mut self.permission {
            ready!(permission.as_mut().poll(context));
            self.permission = None;
        }

        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose();
        let frame = frame.inspect_err(|_| _ = self.progress.refusal.set(Refusal::Framing))?;

        self.received_bytes += frame.as_ref().and_then(Frame::data_ref).map_or(0, Bytes::len) as u64;
        if self.received_bytes > self.progress.max_bytes {
            let _ = self.progress.refusal.set(Refusal::BodyTooLarge);
            return Poll::Ready(Some(Err(UploadError::TooLarge)));
        }

        if frame.is_some() {
            *self.progress.last.lock() = Instant::now();
        }
        self.progress.is_complete.store(frame.is_none() || self.body.is_end_stream(), Ordering::Relaxed);
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
