//! The task, nginx, and the clients: a socket for HTTP/1.1, and curl for HTTP/2.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::process::{Child, Command};

use super::generate::Exchange;
use super::message::{Message, parse_fields, to_bytes, to_text};
use crate::server::tests::setup::wait;

/// The usual settings of a reverse proxy. `$FOLDER` and `$TASK` are replaced.
const NGINX_CONFIG: &str = "
    daemon off; master_process off; pid $FOLDER/pid; error_log $FOLDER/errors; events {}
    http {
        access_log off; client_body_temp_path $FOLDER; proxy_temp_path $FOLDER;
        fastcgi_temp_path $FOLDER; scgi_temp_path $FOLDER; uwsgi_temp_path $FOLDER;
        server {
            listen unix:$FOLDER/http1; listen unix:$FOLDER/http2 http2;
            location / {
                proxy_pass http://$TASK; proxy_http_version 1.1; proxy_buffering off;
                proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr;
                proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
            }
        }
    }";

/// Where a client connects.
pub enum Door {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// What the task and the client have got.
pub struct Arrival {
    pub request: Option<Message>,
    pub response: Option<Message>,
}

pub struct Task {
    pub address: SocketAddr,
    current: Arc<Mutex<Turn>>,
}

#[derive(Default)]
struct Turn {
    response: Vec<u8>,
    request: Option<Message>,
}

impl Task {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let task = Self { address: listener.local_addr().unwrap(), current: Arc::default() };

        let current = task.current.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, current.clone()));
            }
        });
        task
    }

    pub async fn exchange(&self, door: Door, sent: &Exchange) -> Arrival {
        *self.current.lock() = Turn { response: sent.response.as_response(), request: None };

        let response = match door {
            _ if sent.is_http2 => ask_with_curl(&door, &sent.request).await,
            Door::Tcp(address) => ask(TcpStream::connect(address).await.unwrap(), &sent.request).await,
            Door::Unix(path) => ask(UnixStream::connect(path).await.unwrap(), &sent.request).await,
        };
        Arrival { request: self.current.lock().request.take(), response }
    }
}

async fn answer(mut stream: TcpStream, current: Arc<Mutex<Turn>>) {
    let mut bytes = Vec::new();
    while stream.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
        if let Some(request) = Message::parse_request(&bytes) {
            current.lock().request = Some(request);
            let response = current.lock().response.clone();
            let _ = stream.write_all(&response).await;
            return;
        }
    }
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &Message) -> Option<Message> {
    let mut bytes = Vec::new();
    let _ = stream.write_all(&request.as_request()).await;
    let _ = stream.read_to_end(&mut bytes).await;
    Message::parse_response(&bytes)
}

async fn ask_with_curl(door: &Door, request: &Message) -> Option<Message> {
    let folder = tempfile::tempdir().unwrap();
    let raw = |text: &str| OsString::from_vec(to_bytes(text));
    let (method, target) = request.start.split_once(' ')?;

    let mut curl = Command::new("curl");
    curl.current_dir(&folder).args([
        "-s",
        "--noproxy",
        "*",
        "--http2-prior-knowledge",
        "-Dhead",
        "http://web",
    ]);
    curl.args(["-HUser-Agent:", "-HAccept:", "-HContent-Type:", "--request-target"]).arg(raw(target));
    match door {
        Door::Tcp(address) => curl.arg("--connect-to").arg(format!("::{address}")),
        Door::Unix(path) => curl.arg("--unix-socket").arg(path),
    };
    if method == "HEAD" {
        curl.args(["--head", "-o/dev/null"]);
    } else {
        curl.args(["--request", method]);
    }

    for (name, value) in &request.fields {
        curl.arg("-H").arg(raw(&if value.is_empty() {
            format!("{name};")
        } else {
            format!("{name}: {value}")
        }));
    }
    if !request.values("content-length").is_empty() {
        std::fs::write(folder.path().join("body"), to_bytes(&request.body)).unwrap();
        curl.args(["--data-binary", "@body"]);
    }

    let output = curl.output().await.expect("curl is installed");
    // curl appends the trailers to the head.
    let mut response = Message::parse_response(&std::fs::read(folder.path().join("head")).ok()?)?;
    response.trailers = parse_fields(&response.body);
    response.body = to_text(&output.stdout);
    output.status.success().then_some(response)
}

pub struct Nginx {
    _process: Child,
    folder: TempDir,
}

impl Nginx {
    pub async fn start(task: SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("nginx.conf");
        let text = NGINX_CONFIG
            .replace("$FOLDER", folder.path().to_str().unwrap())
            .replace("$TASK", &task.to_string());
        std::fs::write(&config, text).unwrap();

        let process = Command::new("/usr/sbin/nginx").arg("-c").arg(config).kill_on_drop(true).spawn();
        let process = process.expect("nginx is installed");
        wait("nginx to listen", || folder.path().join("pid").exists().then_some(())).await;
        Self { _process: process, folder }
    }

    pub fn door(&self, is_http2: bool) -> Door {
        Door::Unix(self.folder.path().join(if is_http2 { "http2" } else { "http1" }))
    }
}
