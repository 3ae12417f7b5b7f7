//! Streams what a blocking function writes as the body of a request.

use std::io::{self, BufWriter, Write};

use anyhow::Result;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use tokio::sync::mpsc;

/// Far below the size of a message that the daemon accepts.
const PART_BYTES: usize = 256 << 10;

/// Runs `write` on another thread, and `send` with its output. After an error of `write`, the request is cancelled, so that
/// its body does not end as if it were complete.
pub async fn send<T, F: Future<Output = Result<T>>>(
    write: impl FnOnce(&mut dyn Write) -> Result<()> + Send + 'static,
    send: impl FnOnce(BoxStream<'static, Vec<u8>>) -> F,
) -> Result<T> {
    let (sender, mut receiver) = mpsc::channel(1);
    let request = send(stream::poll_fn(move |task| receiver.poll_recv(task)).boxed());

    let parts = Parts(sender.clone());
    let writing = async {
        let written = tokio::task::spawn_blocking(move || {
            let mut output = BufWriter::with_capacity(PART_BYTES, parts);
            write(&mut output)?;
            anyhow::Ok(output.flush()?)
        });
        let written = written.await?;

        // If the receiver has gone, the request has ended and has its own error.
        if !sender.is_closed() {
            written?;
        }
        drop(sender);
        Ok(())
    };
    Ok(tokio::try_join!(biased; request, writing)?.0)
}

struct Parts(mpsc::Sender<Vec<u8>>);

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let part = &data[..data.len().min(PART_BYTES)];
        self.0.blocking_send(part.to_vec()).map_err(io::Error::other)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
