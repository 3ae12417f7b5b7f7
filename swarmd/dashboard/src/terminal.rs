//! Connects a browser with a process in a task, over a WebSocket. See `docs/internals/dashboard.md`.
//!
//! 1. The browser's first message has its token, the task and the command.
//! 2. `process` starts the command, with that token.
//! 3. `relay` passes keys to the process, and its `screen` to the browser.
//! 4. The last message says how it has ended. If the browser leaves first, the process is hung up.

mod process;
mod relay;
pub mod screen;

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use http::{HeaderMap, HeaderValue, StatusCode};
use proto::ByteStream;
use proto::stats::Severity;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;

pub use self::process::MAX_COMMAND_BYTES;
use self::process::{Command, Process};
use self::relay::End;
use self::screen::Size;
use crate::Site;
use crate::api::{Api, Result};
use crate::parts::badge;
use crate::response::{self, Response, TEXT};

/// The script splits what is pasted.
const MAX_MESSAGE_BYTES: usize = 16 << 10;
/// For the first message, and for the last one.
const TIMEOUT: Duration = Duration::from_secs(10);

type Socket = WebSocketStream<Box<dyn ByteStream>>;

/// The browser's first message.
#[derive(Deserialize)]
struct Opening {
    authorization: String,
    task: String,
    command: Command,
    size: Size,
}

/// The server's last message.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Closing {
    /// A badge, as HTML.
    Result(String),
    /// Why the command has not started, as text.
    Error(String),
}

/// Answers the opening handshake (RFC 6455, section 4.2.2). `server` then hands the connection to [`serve`].
pub fn accept(request: &HeaderMap) -> Result<Response> {
    let is_upgrade = request.get(UPGRADE).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"websocket"));
    let key = request.get(SEC_WEBSOCKET_KEY).filter(|_| is_upgrade).ok_or_else(|| {
        Status::invalid_argument("a terminal needs a WebSocket, which a proxy must pass on")
    })?;
    let proof = derive_accept_key(key.as_bytes()).parse().expect("base64 is a valid header");

    let mut response = response::ok(TEXT, "");
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend([
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (UPGRADE, HeaderValue::from_static("websocket")),
        (SEC_WEBSOCKET_ACCEPT, proof),
    ]);
    Ok(response)
}

/// `unread` came with the handshake.
pub async fn serve(site: Site, remote: SocketAddr, connection: Box<dyn ByteStream>, unread: Vec<u8>) {
    let limits = WebSocketConfig::default()
        .read_buffer_size(MAX_MESSAGE_BYTES)
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .max_message_size(Some(MAX_MESSAGE_BYTES));
    let mut socket = Socket::from_partially_read(connection, unread, Role::Server, Some(limits)).await;

    let closing = match Box::pin(run(site, remote, &mut socket)).await {
        Ok(Some(0)) => Closing::Result(badge(Severity::Healthy, "exit code 0").into()),
        Ok(Some(code)) => Closing::Result(badge(Severity::Critical, &format!("exit code {code}")).into()),
        Ok(None) => Closing::Result(badge(Severity::Warning, "disconnected: it may still run").into()),
        Err(error) => Closing::Error(error.message().into()),
    };

    let goodbye = async {
        if socket.send(json(&closing)).await.is_ok() && socket.close(None).await.is_ok() {
            // Closing with unread keys would reset the connection before the browser has read the message.
            while let Some(Ok(_)) = socket.next().await {}
        }
    };
    let _ = timeout(TIMEOUT, goodbye).await;
}

/// Returns the exit code, if it is known.
async fn run(site: Site, remote: SocketAddr, socket: &mut Socket) -> Result<Option<i64>> {
    let Opening { authorization, task, command, size } = read_opening(socket).await?;
    let api = Api::new(site.api, remote, authorization.parse().ok(), None);
    let (process, streams) = Process::start(&api, &task, &command, size).await?;

    if Box::pin(relay::run(socket, &process, streams, size)).await == End::BrowserLeft {
        process.hang_up().await;
    }
    Ok(process.exit_code().await)
}

async fn read_opening(socket: &mut Socket) -> Result<Opening> {
    let opening = match timeout(TIMEOUT, socket.next()).await {
        Ok(Some(Ok(Message::Text(text)))) => serde_json::from_str(&text).ok(),
        _ => None,
    };
    opening
        .ok_or_else(|| Status::invalid_argument("the terminal's first message is invalid: reload the page"))
}

fn json(message: &impl Serialize) -> Message {
    Message::text(serde_json::to_string(message).expect("a message has only texts and flags"))
}
