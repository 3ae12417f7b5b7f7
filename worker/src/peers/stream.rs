//! One connection to a peer, and the handshake by which both nodes settle on the same one.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use proto::peer::Hello;
use proto::{ByteStream, frames};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::timeout;

/// The follower sends this on every connection.
const READY: u8 = b'R';
/// The chooser answers this on one connection, and closes the others.
const CHOSEN: u8 = b'C';

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HELLO_BYTES: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    Direct,
    Relayed,
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "direct",
            Self::Relayed => "relayed",
        })
    }
}

/// A node's part in the handshake. It does not depend on which node has dialed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Chooser,
    Follower,
}

/// Written bytes may wait for a flush. Dropping the stream can lose the last of them, so the node that writes last
/// shuts the stream down and reads until its end.
pub struct PeerStream {
    bytes: Box<dyn ByteStream>,
    route: Route,
}

impl PeerStream {
    pub(super) fn new(bytes: Box<dyn ByteStream>, route: Route) -> Self {
        Self { bytes, route }
    }

    pub const fn route(&self) -> Route {
        self.route
    }

    /// Returns to the chooser when it may [`confirm`](Self::confirm) the stream, and to the follower once it has.
    pub(super) async fn handshake(mut self, side: Side) -> io::Result<Self> {
        let expected = match side {
            Side::Chooser => READY,
            Side::Follower => {
                self.send_now(&[READY]).await?;
                CHOSEN
            }
        };
        if timeout(HANDSHAKE_TIMEOUT, self.read_u8()).await?? != expected {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the peer's handshake is invalid"));
        }
        Ok(self)
    }

    pub(super) async fn confirm(mut self) -> io::Result<Self> {
        self.send_now(&[CHOSEN]).await?;
        Ok(self)
    }

    pub(super) async fn send_now(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes).await?;
        self.flush().await
    }
}

pub(super) async fn read_hello(bytes: &mut Box<dyn ByteStream>) -> io::Result<Hello> {
    let hello = timeout(HANDSHAKE_TIMEOUT, frames::read::<Hello>(bytes, MAX_HELLO_BYTES)).await??;
    hello.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_read(context, buffer)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.bytes).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.bytes).poll_shutdown(context)
    }
}
