//! Carries the frames of one call in one direction.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::HeaderMap;
use http::response::Parts;
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use prost::bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use tonic::body::Body;
use tower::BoxError;

use super::super::World;
use super::{KEEPALIVE_TIMEOUT, Link};

enum Content {
    Head(Box<Parts>),
    Data(Bytes),
    Trailers(HeaderMap),
    End,
    Broken,
}

struct Scheduled {
    at: Instant,
    content: Content,
}

#[derive(Clone)]
pub(super) struct Sender {
    world: Arc<World>,
    queue: mpsc::UnboundedSender<Scheduled>,
    /// The time at which the last frame arrives.
    last: Arc<Mutex<Instant>>,
}

impl Sender {
    fn send(&self, content: Content) {
        let (delay, breaks) = {
            let network = self.world.network.0.lock();
            (network.delay.clone(), network.breaks)
        };
        let mut last = self.last.lock();
        *last = (*last).max(Instant::now() + self.world.millis(delay));
        let content = if self.world.happens(breaks) { Content::Broken } else { content };
        // The frame is lost if the receiver is gone.
        let _ = self.queue.send(Scheduled { at: *last, content });
    }

    pub(super) fn head(&self, head: Parts) {
        self.send(Content::Head(Box::new(head)));
    }

    pub(super) async fn closed(&self) {
        self.queue.closed().await;
    }
}

/// Sends the frames of the body to all of the senders.
pub(super) async fn pump(body: Body, to: Vec<Sender>) {
    let mut body = pin!(body);
    while let Some(frame) = body.frame().await {
        // If the body ends with an error, so does the transfer.
        let Ok(frame) = frame else { return };
        match frame.into_data() {
            Ok(data) => to.iter().for_each(|sender| sender.send(Content::Data(data.clone()))),
            Err(frame) => {
                let trailers = frame.into_trailers().unwrap_or_default();
                to.iter().for_each(|sender| sender.send(Content::Trailers(trailers.clone())));
            }
        }
    }
    to.iter().for_each(|sender| sender.send(Content::End));
}

/// The receiving end.
pub(super) struct Frames {
    world: Arc<World>,
    link: Link,
    path: Arc<str>,
    queue: mpsc::UnboundedReceiver<Scheduled>,
    due: Option<(Content, Pin<Box<Sleep>>)>,
    cut_since: Option<Instant>,
    ended: bool,
}

impl Frames {
    pub(super) fn lane(world: &Arc<World>, link: Link, path: &Arc<str>) -> (Sender, Self) {
        let (sender, queue) = mpsc::unbounded_channel();
        let last = Arc::new(Mutex::new(Instant::now()));
        let (world, path) = (world.clone(), path.clone());
        let sender = Sender { world: world.clone(), queue: sender, last };
        (sender, Self { world, link, path, queue, due: None, cut_since: None, ended: false })
    }

    /// Waits for the head of an answer.
    pub(super) async fn head(&mut self) -> Result<Parts, BoxError> {
        match std::future::poll_fn(|context| self.poll(context)).await? {
            Some(Content::Head(head)) => Ok(*head),
            _ => Err("an answer without a head".into()),
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<()>, BoxError> {
        Ok(std::future::poll_fn(|context| self.poll(context)).await?.map(|_| ()))
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Content>, BoxError>> {
        if self.ended {
            return Poll::Ready(Ok(None));
        }
        loop {
            if let Some((_, arrival)) = &mut self.due {
                ready!(arrival.as_mut().poll(context));
                if self.world.network.is_cut(self.link) {
                    let now = Instant::now();
                    if now - *self.cut_since.get_or_insert(now) < KEEPALIVE_TIMEOUT {
                        arrival.as_mut().reset(now + self.world.millis(20..100));
                        continue;
                    }
                    self.ended = true;
                    return Poll::Ready(Err("no answer".into()));
                }
                self.cut_since = None;
                return Poll::Ready(self.arrive());
            }
            match ready!(self.queue.poll_recv(context)) {
                Some(item) => self.due = Some((item.content, Box::pin(sleep_until(item.at)))),
                // The sender is gone. The receiver may notice that at once, or only after the time limit.
                None => {
                    let silence =
                        if self.world.happens(0.5) { self.world.millis(1..50) } else { KEEPALIVE_TIMEOUT };
                    self.due = Some((Content::Broken, Box::pin(sleep(silence))));
                }
            }
        }
    }

    fn arrive(&mut self) -> Result<Option<Content>, BoxError> {
        let Some((content, _)) = self.due.take() else { return Ok(None) };
        let Link { from, to } = self.link;
        match content {
            Content::Head(_) | Content::Trailers(_) => {}
            Content::Data(ref data) => {
                let (bytes, checksum) = (data.len(), crc32fast::hash(data));
                self.world.note(format_args!("m{from} to m{to} {}: {bytes} {checksum:08x}", self.path));
            }
            Content::End | Content::Broken => self.ended = true,
        }
        match content {
            Content::End => Ok(None),
            Content::Broken => {
                self.world.note(format_args!("m{from} to m{to} {} breaks", self.path));
                Err("the connection broke".into())
            }
            content => Ok(Some(content)),
        }
    }
}

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, BoxError>>> {
        Poll::Ready(match ready!(self.poll(context)) {
            Ok(Some(Content::Data(data))) => Some(Ok(http_body::Frame::data(data))),
            Ok(Some(Content::Trailers(trailers))) => Some(Ok(http_body::Frame::trailers(trailers))),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        })
    }
}
