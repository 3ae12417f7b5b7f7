//! A tunnel to a node as a connection: bytes in both directions, each of which ends by itself.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::StreamExt as _;
use prost::bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::PollSender;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use crate::model::NodeId;
use crate::requests::Chunk;
use crate::requests::node_requests_client::NodeRequestsClient;

pub const MAX_CHUNK_BYTES: usize = 64 << 10;
/// The HTTP header in which a manager names the access token that has sent a tunnel's request.
pub const TOKEN_HEADER: &str = "swarm-token-id";
/// The number of ids in one call of `FindRevoked`.
pub const MAX_CHECKED_TOKENS: usize = 256;
/// Names, in the metadata of `Open`, the id of the task or node that the client wants to reach. It grants
/// nothing: the audit log shows it if the call is refused before its request is read.
pub const SUBJECT: &str = "swarm-tunnel-subject";
const QUEUED_CHUNKS: usize = 4;

/// Dropping a tunnel breaks it, and the other end may miss what was written last. The end that writes last therefore keeps it until
/// the call has ended.
pub struct Tunnel {
    outgoing: PollSender<Chunk>,
    incoming: Streaming<Chunk>,
    /// The part of the last chunk that has not been read.
    unread: Bytes,
    has_received_end: bool,
    has_sent_end: bool,
}

impl Tunnel {
    /// Opens a tunnel to the Engine API of `node`, through the manager at the end of `channel`.
    pub async fn connect(channel: Channel, node: &NodeId) -> Result<Self, Status> {
        let mut client = NodeRequestsClient::new(channel);
        Self::open(node.as_str(), |chunks| client.open(chunks)).await
    }

    /// Makes `call`, with `target` in the first chunk.
    pub async fn open<F>(target: &str, call: impl FnOnce(ReceiverStream<Chunk>) -> F) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<Chunk>>, Status>>,
    {
        Self::open_with(Chunk { target: target.into(), ..Chunk::default() }, call).await
    }

    /// Makes `call`, which begins with the chunk `first`.
    pub async fn open_with<F>(
        first: Chunk,
        call: impl FnOnce(ReceiverStream<Chunk>) -> F,
    ) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<Chunk>>, Status>>,
    {
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        sender.try_send(first).expect("the queue is open and empty");
        Ok(Self {
            incoming: call(ReceiverStream::new(receiver)).await?.into_inner(),
            outgoing: PollSender::new(sender),
            unread: Bytes::new(),
            has_received_end: false,
            has_sent_end: false,
        })
    }

    fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        chunk: impl FnOnce() -> Chunk,
    ) -> Poll<io::Result<()>> {
        let broken = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        ready!(self.outgoing.poll_reserve(context)).map_err(broken)?;
        Poll::Ready(self.outgoing.send_item(chunk()).map_err(broken))
    }
}

impl AsyncRead for Tunnel {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let broken = |reason: &str| Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionReset, reason)));
        while self.unread.is_empty() && !self.has_received_end {
            match ready!(self.incoming.poll_next_unpin(context)) {
                Some(Ok(chunk)) => (self.unread, self.has_received_end) = (chunk.data, chunk.end),
                Some(Err(status)) => return broken(status.message()),
                None => return broken("the connection through the managers has ended"),
            }
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Tunnel {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let data = &data[..data.len().min(MAX_CHUNK_BYTES)];
        let chunk = || Chunk { data: Bytes::copy_from_slice(data), ..Chunk::default() };
        self.poll_send(context, chunk).map_ok(|()| data.len())
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.has_sent_end {
            ready!(self.poll_send(context, || Chunk { end: true, ..Chunk::default() }))?;
            self.has_sent_end = true;
        }
        Poll::Ready(Ok(()))
    }
}
