//! Makes gRPC channels over any byte stream.
//!
//! tonic is generic over the way in which a channel connects. All channels use this one type, so that the client side of HTTP/2
//! is compiled once (ADR 0017).

use std::error::Error;
use std::path::PathBuf;
use std::task::{Context, Poll};

use compile_once::compile_once;
use futures_util::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tonic::codegen::Service;
use tonic::transport::{self, Channel, Endpoint, Uri};

/// A connection over TCP, TLS or a Unix socket.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

type BoxError = Box<dyn Error + Send + Sync>;
type Connecting = BoxFuture<'static, Result<TokioIo<Box<dyn ByteStream>>, BoxError>>;

/// Opens the connections of one channel. It ignores the URI of the endpoint.
pub struct Connector(Box<dyn FnMut() -> Connecting + Send>);

impl Connector {
    /// An error of `connect` is among the causes of the status with which a call fails.
    pub fn new<F, S, E>(mut connect: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<S, E>> + Send + 'static,
        S: ByteStream + 'static,
        E: Into<BoxError>,
    {
        Self(Box::new(move || {
            let connecting = connect();
            Box::pin(async move {
                let stream: Box<dyn ByteStream> = Box::new(connecting.await.map_err(Into::into)?);
                Ok(TokioIo::new(stream))
            })
        }))
    }

    pub fn unix(socket: PathBuf) -> Self {
        Self::new(move || UnixStream::connect(socket.clone()))
    }

    /// Connects now, and again whenever the connection breaks.
    #[compile_once]
    pub async fn connect(self, endpoint: Endpoint) -> Result<Channel, transport::Error> {
        endpoint.connect_with_connector(self).await
    }

    /// Connects at the first call, and again whenever the connection breaks.
    pub fn connect_lazily(self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn ByteStream>>;
    type Error = BoxError;
    type Future = Connecting;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Connecting {
        self.0()
    }
}
