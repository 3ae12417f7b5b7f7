//! Takes a connection over from HTTP, for the input and output of a process.
//!
//! The library hands a connection over only after a 101, and Docker's clients also expect it after a 200. So the head of the
//! answer is written here. The end of the client's input closes only that direction.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use docker_json::detach_keys::Scanner;
use engine::exec::Streams;
use engine::logs::LogSource;
use engine::logs::live::{Chunk, STALL_TIMEOUT};
use futures_util::FutureExt;
use futures_util::future::FusedFuture;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::relay::Relay;
use super::websocket;
use crate::logs::{FAILURE, Format, STDERR, STDOUT};
use crate::request::Request;
use crate::response::{self, Response};

const READ_BYTES: usize = 32 << 10;
/// After the output, the input is discarded for this time at most. To close a socket with unread data would make the client's
/// last read fail.
const LINGER: Duration = Duration::from_secs(2);

/// The pause between the head and the output. docker-py loses output that arrives together with the head: it reads the head through
/// a buffer, and the rest from the socket. The pause makes that unlikely, and is shorter than the start of a process.
const HEAD_START: Duration = Duration::from_millis(20);

pub struct Session {
    pub streams: Streams,
    pub format: Format,
    pub detach_keys: Option<Scanner>,
    pub on_detach: Box<dyn FnOnce() + Send>,
}

/// An answer that takes its connection over.
pub struct Hijack {
    head: Vec<u8>,
    process: Process,
}

/// The other end of the connection.
enum Process {
    Local(Session),
    WebSocket(Session),
    Remote(Relay),
}

/// The extensions of a response must be `Clone` and `Sync`.
#[derive(Clone)]
struct Extension(Arc<Mutex<Process>>);

impl Process {
    fn into_response(self, media_type: HeaderValue, request: &Request) -> Response {
        let is_upgrade = request.headers.contains_key(header::UPGRADE);
        let mut response =
            response::empty(if is_upgrade { StatusCode::SWITCHING_PROTOCOLS } else { StatusCode::OK });
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, media_type);
        if is_upgrade {
            headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
        }
        response.extensions_mut().insert(Extension(Arc::new(Mutex::new(self))));
        response
    }
}

impl Relay {
    pub fn into_response(self, media_type: HeaderValue, request: &Request) -> Response {
        Process::Remote(self).into_response(media_type, request)
    }
}

impl Session {
    pub fn into_response(self, request: &Request) -> Response {
        let media_type = HeaderValue::from_static(self.format.media_type);
        Process::Local(self).into_response(media_type, request)
    }

    pub fn into_websocket(self, accept: HeaderValue) -> Response {
        let mut response = response::empty(StatusCode::SWITCHING_PROTOCOLS);
        response.headers_mut().extend([
            (header::CONNECTION, HeaderValue::from_static("Upgrade")),
            (header::UPGRADE, HeaderValue::from_static("websocket")),
            (header::SEC_WEBSOCKET_ACCEPT, accept),
        ]);
        response.extensions_mut().insert(Extension(Arc::new(Mutex::new(Process::WebSocket(self)))));
        response
    }

    /// Writes `head` and then the output, until that ends or the client leaves.
    async fn run(
        self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
        head: &[u8],
        hung_up: impl Future<Output = ()>,
    ) {
        let Self { streams: Streams { input, output }, format, detach_keys, on_detach } = self;
        let mut input = pin!(read_input(reader, input, detach_keys).fuse());
        let detached = async {
            if !input.as_mut().await {
                pending::<()>().await;
            }
        };
        let has_left = tokio::select! {
            written = write_output(writer, head, output, format) => written.is_err(),
            () = hung_up => true,
            () = detached => { on_detach(); false }
        };
        if has_left && !input.is_terminated() {
            // The input that the client has sent before is still delivered.
            let _ = tokio::time::timeout(STALL_TIMEOUT, input).await;
        }
    }

    async fn run_in_frames(
        self,
        reader: impl AsyncRead + Unpin,
        writer: impl AsyncWrite + Unpin,
        hung_up: impl Future<Output = ()>,
    ) {
        let ((ours, theirs), (is_open, closed)) = (tokio::io::duplex(READ_BYTES), oneshot::channel::<()>());
        let relaying = async {
            // The relay sees the end of the connection itself, unless the process takes no input.
            let stalled = hung_up.then(|()| tokio::time::sleep(STALL_TIMEOUT));
            tokio::select! {
                _ = websocket::relay(reader, writer, theirs) => {}
                () = stalled => {}
            }
            drop(is_open);
        };
        let running = async {
            let (mut reader, mut writer) = tokio::io::split(ours);
            self.run(&mut reader, &mut writer, &[], closed.map(drop)).await;
        };
        tokio::join!(relaying, running);
    }
}

impl Hijack {
    /// `None` for an ordinary response.
    pub fn take(response: &mut Response) -> Option<Self> {
        let Extension(process) = response.extensions_mut().remove()?;
        let process = Arc::into_inner(process)?.into_inner();
        Some(Self { head: head(response.status(), response.headers()), process })
    }

    /// `unread` is the input that came with the request. `hung_up` returns when the client has closed both directions.
    pub async fn serve(
        self,
        mut connection: UnixStream,
        unread: Bytes,
        hung_up: impl Future<Output = ()>,
    ) -> io::Result<()> {
        let (reader, mut writer) = connection.split();
        let mut reader = (&unread[..]).chain(reader);
        match self.process {
            Process::Local(session) => session.run(&mut reader, &mut writer, &self.head, hung_up).await,
            Process::WebSocket(session) => {
                writer.write_all(&self.head).await?;
                session.run_in_frames(&mut reader, &mut writer, hung_up).await;
            }
            Process::Remote(relay) => relay.run(&mut reader, &mut writer, &self.head, hung_up).await,
        }
        writer.shutdown().await?;
        tokio::time::timeout(LINGER, tokio::io::copy(&mut reader, &mut tokio::io::sink())).await?.map(drop)
    }
}

fn head(status: StatusCode, headers: &HeaderMap) -> Vec<u8> {
    // Some clients compare the words with Docker's.
    let reason = if status == StatusCode::OK { "OK" } else { "UPGRADED" };
    let mut head = format!("HTTP/1.1 {} {reason}\r\n", status.as_u16()).into_bytes();
    for (name, value) in headers {
        let name = Vec::from_iter(name.as_str().split('-').map(docker_json::capitalized)).join("-");
        head.extend([name.as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend(b"\r\n");
    head
}

/// Returns true when the detach keys were typed, and false at the end of the input. Input that no process takes is discarded.
async fn read_input(
    client: &mut (impl AsyncRead + Unpin),
    process: Option<mpsc::Sender<Vec<u8>>>,
    mut keys: Option<Scanner>,
) -> bool {
    let send = async |data: Vec<u8>| {
        if let Some(process) = process.as_ref().filter(|_| !data.is_empty()) {
            let _ = process.send(data).await;
        }
    };
    let mut buffer = Vec::with_capacity(READ_BYTES);
    while let Ok(1..) = client.read_buf(&mut buffer).await {
        let (data, is_detached) =
            keys.as_mut().map_or_else(|| (buffer.clone(), false), |keys| keys.scan(&buffer));
        buffer.clear();
        send(data).await;
        if is_detached {
            return true;
        }
    }
    send(keys.map(Scanner::into_rest).unwrap_or_default()).await;
    false
}

async fn write_output(
    client: &mut (impl AsyncWrite + Unpin),
    head: &[u8],
    mut output: mpsc::Receiver<io::Result<Chunk>>,
    format: Format,
) -> io::Result<()> {
    client.write_all(head).await?;
    tokio::time::sleep(HEAD_START).await;
    while let Some(chunk) = output.recv().await {
        let bytes = match chunk {
            Ok(Chunk { source: LogSource::Stdout, data }) => format.frame(STDOUT, data),
            Ok(Chunk { source: LogSource::Stderr, data }) => format.frame(STDERR, data),
            // Docker's client does not show the text of a failure once the container has ended.
            Err(error) => {
                let message = format.frame(STDERR, format!("swarmd: {error}\r\n").into_bytes());
                [message, format.frame(FAILURE, Vec::new())].concat()
            }
        };
        client.write_all(&bytes).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn output_that_is_already_there_does_not_arrive_with_the_head() {
        let ((mut ours, mut client), (process, output)) = (tokio::io::duplex(READ_BYTES), mpsc::channel(1));
        process.send(Ok(Chunk { source: LogSource::Stdout, data: b"logs".to_vec() })).await.unwrap();
        drop(process);
        let reading = async {
            for expected in [b"head", b"logs"] {
                let mut read = Vec::new();
                client.read_buf(&mut read).await.unwrap();
                assert_eq!(read, expected);
            }
        };
        tokio::join!(write_output(&mut ours, b"head", output, Format::RAW), reading).0.unwrap();
    }
}
