//! Passes keys and sizes to a process, and its screen to the browser, until one of them has gone.
//!
//! The directions do not wait for each other, so a process that reads no input still shows its output.

use std::future::pending;
use std::time::Duration;

use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{FutureExt as _, SinkExt as _, StreamExt as _};
use hyper::body::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, interval_at, sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::process::Process;
use super::screen::{Screen, Size};
use super::{Socket, json};
use crate::node_api::Streams;

const PING_PERIOD: Duration = Duration::from_secs(20);
/// A browser that neither answers a ping nor takes a frame for this long has vanished.
const BROWSER_TIMEOUT: Duration = Duration::from_secs(60);
/// Together, these limit the output to 500 KB a second.
const FRAME_PAUSE: Duration = Duration::from_millis(16);
const OUTPUT_BYTES_PER_FRAME: usize = 8 << 10;
/// A few bytes can ask for much work. So other tasks may run after each piece, and a frame is followed by a pause of
/// several times its work.
const PIECE_BYTES: usize = 64;
const PAUSE_PER_WORK: u32 = 4;
const QUEUED_INPUTS: usize = 64;

#[derive(PartialEq, Eq)]
pub enum End {
    BrowserLeft,
    /// The process has exited, or the connection to it has ended.
    OutputEnded,
}

pub async fn run(socket: &mut Socket, process: &Process, streams: Streams, size: Size) -> End {
    let (frames, messages) = socket.split();
    let (inputs, queued_inputs) = mpsc::channel(QUEUED_INPUTS);
    let (sizes, latest_size) = watch::channel(size);

    tokio::select! {
        () = receive(messages, &inputs, sizes) => End::BrowserLeft,
        end = show(streams.output, frames, &inputs, latest_size.clone()) => end,
        never = write(queued_inputs, streams.input).then(|()| pending()) => never,
        never = resize(process, latest_size).then(|()| pending()) => never,
    }
}

/// A binary message has keys, and a text has a size.
async fn receive(
    mut messages: SplitStream<&mut Socket>,
    inputs: &mpsc::Sender<Bytes>,
    sizes: watch::Sender<Size>,
) {
    while let Ok(Some(Ok(message))) = timeout(BROWSER_TIMEOUT, messages.next()).await {
        match message {
            Message::Binary(keys) => _ = inputs.send(keys).await,
            Message::Text(size) => match serde_json::from_str(&size) {
                Ok(size) => _ = sizes.send(size),
                Err(_) => return,
            },
            Message::Close(_) => return,
            Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
        }
    }
}

async fn write(mut inputs: mpsc::Receiver<Bytes>, mut process: impl AsyncWrite + Unpin) {
    while let Some(input) = inputs.recv().await
        && process.write_all(&input).await.is_ok()
    {}
}

async fn resize(process: &Process, mut sizes: watch::Receiver<Size>) {
    while sizes.changed().await.is_ok() {
        let size = *sizes.borrow_and_update();
        process.resize(size).await;
    }
}

async fn show(
    mut process: impl AsyncRead + Unpin,
    mut browser: SplitSink<&mut Socket, Message>,
    inputs: &mpsc::Sender<Bytes>,
    mut sizes: watch::Receiver<Size>,
) -> End {
    let mut screen = Screen::new(*sizes.borrow());
    let mut pings = interval_at(Instant::now() + PING_PERIOD, PING_PERIOD);
    let mut buffer = vec![0; OUTPUT_BYTES_PER_FRAME];
    let mut message = json(&screen.frame());
    let mut pause = Duration::ZERO;

    while let Ok(Ok(())) = timeout(BROWSER_TIMEOUT, browser.send(message)).await {
        sleep(pause).await;

        let length = tokio::select! {
            // The output may be meant for the new size already.
            biased;
            Ok(()) = sizes.changed() => {
                screen.resize(*sizes.borrow_and_update());
                0
            }
            _ = pings.tick() => {
                message = Message::Ping(Bytes::new());
                continue;
            }
            length = read_available(&mut process, &mut buffer) => match length {
                0 => return End::OutputEnded,
                length => length,
            },
        };

        let start = Instant::now();
        for piece in buffer[..length].chunks(PIECE_BYTES) {
            screen.write(piece);
            tokio::task::yield_now().await;
        }
        message = json(&screen.frame());
        pause = FRAME_PAUSE.max(start.elapsed() * PAUSE_PER_WORK);

        if let Some(answers) = screen.take_answers() {
            // A process that asks without reading gets no more answers.
            let _ = inputs.try_send(answers.into());
        }
    }
    End::BrowserLeft
}

/// Waits for output, and adds what else has arrived. Returns 0 at its end.
async fn read_available(process: &mut (impl AsyncRead + Unpin), buffer: &mut [u8]) -> usize {
    let mut length = process.read(buffer).await.unwrap_or(0);
    while (1..buffer.len()).contains(&length)
        && let Some(Ok(more @ 1..)) = process.read(&mut buffer[length..]).now_or_never()
    {
        length += more;
    }
    length
}
