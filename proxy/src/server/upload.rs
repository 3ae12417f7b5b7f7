//! The body of a request on its way to a task.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::expect::Permission;

pub type RequestBody = Either<Full<Bytes>, Upload>;

pub struct Progress {
    last: Mutex<Instant>,
    is_complete: AtomicBool,
}

impl Progress {
    pub fn new(body: &Incoming) -> Arc<Self> {
        Arc::new(Self { last: Instant::now().into(), is_complete: body.is_end_stream().into() })
    }

    /// The time at which the last part of the request arrived.
    pub fn last(&self) -> Instant {
        *self.last.lock()
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed)
    }
}

/// A client's body, which reports its progress.
pub struct Upload {
    body: Incoming,
    progress: Arc<Progress>,
    /// The body is not read until this completes.
    pub permission: Option<Permission>,
}

impl Upload {
    pub const fn new(body: Incoming, progress: Arc<Progress>) -> Self {
        Self { body, progress, permission: None }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        if let Some(permission) = &mut self.permission {
            ready!(permission.as_mut().poll(context));
            self.permission = None;
        }

        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_some() {
            *self.progress.last.lock() = Instant::now();
        }
        self.progress.is_complete.store(frame.is_none() || self.body.is_end_stream(), Ordering::Relaxed);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
