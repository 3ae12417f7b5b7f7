//! Lets the thread of a copy use an asynchronous stream.

use std::io::{self, Read, Write};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// The time that the peer gets to read the last message.
const LINGER: Duration = Duration::from_secs(5);

/// A connection to the other end of a copy.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// It blocks, even when it is dropped.
pub(super) struct BlockingStream {
    stream: Box<dyn Stream>,
    runtime: Handle,
    cancel: CancellationToken,
}

impl BlockingStream {
    pub fn new(stream: Box<dyn Stream>, cancel: CancellationToken) -> Self {
        Self { stream, runtime: Handle::current(), cancel }
    }

    fn wait<T>(&mut self, call: impl AsyncFnOnce(&mut Box<dyn Stream>) -> io::Result<T>) -> io::Result<T> {
        let outcome = self.runtime.block_on(self.cancel.run_until_cancelled(call(&mut self.stream)));
        outcome.unwrap_or_else(|| Err(io::ErrorKind::ConnectionAborted.into()))
    }
}

impl Read for BlockingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.wait(async |stream| stream.read(buffer).await)
    }
}

impl Write for BlockingStream {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.wait(async |stream| stream.write(data).await)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.wait(async |stream| stream.flush().await)
    }
}

impl Drop for BlockingStream {
    fn drop(&mut self) {
        // The outcome of the copy is settled by now.
        let _ = self.wait(async |stream| tokio::time::timeout(LINGER, close(stream)).await?);
    }
}

async fn close(stream: &mut Box<dyn Stream>) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(stream, &mut tokio::io::sink()).await.map(drop)
}
