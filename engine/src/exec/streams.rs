//! Copies the input and output of a process between the runtime and one client.

use std::io;
use std::pin::pin;

use futures_util::{StreamExt, TryStreamExt, future};
use proto::with_causes;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

use crate::logs::LogSource;
use crate::logs::live::{Chunk, Output};
use crate::runtime::ProcessId;
use crate::runtime::containerd::Containerd;

/// The chunks that may wait in each direction. With more, the writer is held up.
const QUEUED_CHUNKS: usize = 4;
/// The most output that is read ahead after the end of a process. Its pipes and sockets hold much less.
const READ_AHEAD_BYTES: usize = 4 << 20;

/// The client's ends.
pub struct Streams {
    /// Dropping it ends the input, and the output goes on. `None`: the client is not attached to the input.
    pub input: Option<mpsc::Sender<Vec<u8>>>,
    /// It ends with the process. Dropping it detaches the client.
    pub output: mpsc::Receiver<io::Result<Chunk>>,
}

pub(super) type InputReceiver = Option<mpsc::Receiver<Vec<u8>>>;
pub(super) type OutputSender = mpsc::Sender<io::Result<Chunk>>;

impl Streams {
    pub(super) fn new(has_input: bool) -> (Self, InputReceiver, OutputSender) {
        let (input, input_receiver) = has_input.then(|| mpsc::channel(QUEUED_CHUNKS)).unzip();
        let (output_sender, output) = mpsc::channel(QUEUED_CHUNKS);
        (Self { input, output }, input_receiver, output_sender)
    }
}

pub(super) fn select(output: Output, stdout: bool, stderr: bool) -> Output {
    output
        .try_filter(move |chunk| {
            future::ready(if chunk.source == LogSource::Stdout { stdout } else { stderr })
        })
        .boxed()
}

/// Returns when the output has ended or the client has left.
///
/// A slow client holds the process up. But the shim discards what is not read within seconds of the exit, so from then on the
/// output is read ahead. `exited` is polled only while the client is behind.
pub(super) async fn send_output(output: &mut Output, client: &OutputSender, exited: impl Future) {
    let mut exited = pin!(exited);
    let mut rest = loop {
        let next = tokio::select! {
            next = output.next() => next,
            () = client.closed() => None,
        };
        let Some(chunk) = next else { return };
        tokio::select! {
            biased;
            room = client.reserve() => match room {
                Ok(room) => room.send(chunk),
                Err(_) => return,
            },
            _ = &mut exited => break vec![chunk],
        }
    };
    let (mut bytes, mut output) = (0, output.fuse());
    while bytes < READ_AHEAD_BYTES
        && let Some(chunk) = output.next().await
    {
        bytes += chunk.as_ref().map_or(0, |chunk| chunk.data.len());
        rest.push(chunk);
    }
    let mut rest = futures_util::stream::iter(rest).chain(output);
    while let Some(chunk) = rest.next().await
        && client.send(chunk).await.is_ok()
    {}
}

/// Returns when the client's input has ended, or the process takes no more.
pub(super) async fn send_input(
    runtime: &Containerd,
    process: ProcessId<'_>,
    input: InputReceiver,
    close: bool,
) {
    let Some(mut input) = input else { return };
    let Ok(mut stdin) = runtime.stdio.open_stdin(process).await else { return };
    while let Some(data) = input.recv().await
        && stdin.write_all(&data).await.is_ok()
    {}
    drop((input, stdin));
    if close && let Err(error) = runtime.stdio.close_stdin(process).await {
        tracing::debug!(
            container = process.container,
            error = with_causes(&error),
            "cannot close the input of a process"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_slow_client_holds_up_a_process_but_not_the_end_of_its_output() {
        let read = Arc::new(AtomicUsize::new(0));
        let counter = read.clone();
        let mut output = futures_util::stream::iter(0..20)
            .inspect(move |_| _ = counter.fetch_add(1, Ordering::Relaxed))
            .map(|byte| Ok(Chunk { source: LogSource::Stdout, data: vec![byte] }))
            .boxed();
        let ((mut streams, _, client), (exit, exited)) = (Streams::new(false), oneshot::channel());
        let mut sending = pin!(async move { send_output(&mut output, &client, exited).await });
        assert!((&mut sending).now_or_never().is_none());
        assert_eq!(read.load(Ordering::Relaxed), QUEUED_CHUNKS + 1);
        exit.send(()).unwrap();
        assert!((&mut sending).now_or_never().is_none());
        assert_eq!(read.load(Ordering::Relaxed), 20);
        let received = futures_util::stream::poll_fn(|context| streams.output.poll_recv(context));
        let received = received.take(20).map(|chunk| chunk.unwrap().data[0]).collect::<Vec<_>>();
        assert_eq!(tokio::join!(sending, received).1, Vec::from_iter(0..20));
    }
}
