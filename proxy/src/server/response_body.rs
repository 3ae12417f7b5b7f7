//! The body of a response on its way to the client.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};

use super::access_log::Entry;
use super::body::Content;
use super::connection::Exchange;
use super::permit::{Permit, Stream};
use super::refusal::Refusal;

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("cannot read the task's response")]
    Task(#[from] hyper::Error),
    #[error("the client no longer passes the route's protections")]
    Revoked,
}

pub struct ResponseBody {
    pub content: Content,
    pub exchange: Exchange,
    pub log: Option<Box<Entry>>,
    /// It moves into `revocation` when the body turns out to be a stream.
    pub permit: Option<(Permit, Stream)>,
    pub revocation: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

impl ResponseBody {
    fn poll_content(&mut self, context: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = match &mut self.content {
            Content::Own(text) => ready!(Pin::new(text).poll_frame(context)).map(|Ok(frame)| frame),
            Content::Task { body, has_ended, gzip: Some(gzip), .. } => {
                let frame = ready!(gzip.poll_frame(body, context)).transpose()?;
                *has_ended = gzip.is_finished();
                frame
            }
            Content::Task { body, has_ended, .. } => {
                let frame = ready!(Pin::new(body).poll_frame(context)).transpose()?;
                *has_ended = frame.as_ref().is_none_or(Frame::is_trailers);
                frame
            }
        };
        Poll::Ready(frame.map(Ok))
    }

    fn is_revoked(&mut self, context: &mut Context<'_>) -> bool {
        if let Some((permit, stream)) = self.permit.take() {
            self.revocation = Some(Box::pin(permit.revoked(stream)));
        }
        self.revocation.take_if(|revocation| revocation.as_mut().poll(context).is_ready()).is_some()
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let polled = self.poll_content(context);
        let has_ended = matches!(polled, Poll::Ready(None)) || self.is_end_stream();
        if !has_ended && self.is_revoked(context) {
            self.log
                .iter_mut()
                .for_each(|entry| entry.record.refusal = Some(Refusal::Revoked.label().into()));
            return Poll::Ready(Some(Err(BodyError::Revoked)));
        }

        let frame = ready!(polled).transpose()?;
        if let Some((entry, data)) = self.log.as_mut().zip(frame.as_ref().and_then(Frame::data_ref)) {
            entry.bytes += data.len();
        }
        if !self.is_end_stream() {
            self.exchange.note_progress();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Own(text) => text.is_end_stream(),
            Content::Task { gzip: Some(gzip), .. } => gzip.is_end_stream(),
            Content::Task { body, .. } => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Own(text) => text.size_hint(),
            Content::Task { gzip: Some(_), .. } => SizeHint::default(),
            Content::Task { body, .. } => body.size_hint(),
        }
    }
}

/// The connection to the task can be used again only if both directions are complete.
impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Content::Task { body, lease, upload, has_ended, .. } =
            std::mem::replace(&mut self.content, Content::Own(Full::default()))
            && (has_ended || body.is_end_stream())
            && upload.is_complete()
        {
            lease.release();
        }
    }
}
