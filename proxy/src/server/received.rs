//! The body of a request, as it comes from the client.
//!
//! Invariant: a client that is still sending gets its response, whoever gives it. Dropping the body would reset the
//! stream or the socket, and many clients would report only that. So the rest is discarded for a while.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::header::EXPECT;
use http::{Request, Version};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// A client that pauses for so long has stopped sending.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// It is empty once the body has ended.
pub struct Received(Option<Unread>);

struct Unread {
    body: Incoming,
    /// The client waits for a 100 until the body is first read.
    is_sending: bool,
    tasks: TaskTracker,
}

impl Received {
    /// `tasks` gets the one that discards the rest.
    pub fn wrap(request: Request<Incoming>, tasks: &TaskTracker) -> Request<Self> {
        if request.body().is_end_stream() {
            return request.map(|_| Self(None));
        }

        let is_sending = request.version() != Version::HTTP_11 || !request.headers().contains_key(EXPECT);
        request.map(|body| Self(Some(Unread { body, is_sending, tasks: tasks.clone() })))
    }
}

impl Body for Received {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(unread) = &mut self.0 else { return Poll::Ready(None) };
        unread.is_sending = true;

        let frame = ready!(Pin::new(&mut unread.body).poll_frame(context));
        if frame.is_none() {
            self.0 = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|unread| unread.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or_else(|| SizeHint::with_exact(0), |unread| unread.body.size_hint())
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        if let Some(Unread { mut body, is_sending: true, tasks }) = self.0.take()
            && !body.is_end_stream()
        {
            let reading =
                async move { while let Ok(Some(Ok(_))) = timeout(MAX_PAUSE, body.frame()).await {} };
            tasks.spawn(timeout(DISCARD_TIMEOUT, reading));
        }
    }
}
