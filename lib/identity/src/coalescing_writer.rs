//! A byte stream that combines small writes until the next flush.
//!
//! To a stream with vectored writes, h2 passes messages of 256 bytes and more directly, and flushes before the few
//! bytes that end such a message. So these become a separate write, and wake the other side again. To other streams it
//! copies up to 1 KiB together with its neighbours.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// The size of the buffer. It holds a frame of the default size with its header, so that this is still one write. Only the
/// used part takes memory.
const BUFFER_BYTES: usize = 32 << 10;

/// Written bytes are sent with the next flush at the latest.
#[derive(Debug)]
pub(crate) struct CoalescingWriter<S>(BufWriter<S>);

impl<S: AsyncWrite> CoalescingWriter<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self(BufWriter::with_capacity(BUFFER_BYTES, stream))
    }

    /// Discards the bytes that were not flushed.
    pub(crate) fn into_inner(self) -> S {
        self.0.into_inner()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

/// `is_write_vectored` is left out on purpose, see above.
impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
