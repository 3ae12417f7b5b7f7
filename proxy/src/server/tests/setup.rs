//! A server with its tasks, and a client that sends requests byte for byte.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use http::Response;
use http::request::Builder;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::route::proxy_command::Kind;
use proto::route::{ProxyCommand, ProxySettings, RoutedService, Routing};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::tasks::{self, WORKING};
use crate::server::{AccessLog, ErrorLog, Server, Threads};

pub struct Setup {
    pub server: Arc<Server>,
    pub tls_address: SocketAddr,
    pub address: SocketAddr,
    task_port: u16,
    logs: TempDir,
    error_lines: Receiver<String>,
}

impl Setup {
    /// The service `web` has the host name `web`, and one task.
    pub async fn new(options: &str) -> Self {
        Self::with_tasks(options, &WORKING[..1]).await
    }

    /// The tasks take turns in the given order.
    pub async fn with_tasks(options: &str, tasks: &[&str]) -> Self {
        let http = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let https = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let logs = tempfile::tempdir().unwrap();
        let (access_log, _writer) = AccessLog::start(logs.path().into());
        let (errors, error_lines) = ErrorLog::new();

        let setup = Self {
            // A paused clock affects only the test's own thread.
            server: Server::new(Threads::start(1).unwrap(), access_log, errors),
            tls_address: https.local_addr().unwrap(),
            address: http.local_addr().unwrap(),
            task_port: tasks::start(),
            logs,
            error_lines,
        };
        setup.server.listen(http, false);
        setup.server.listen(https, true);
        setup.route("web", options, tasks);
        setup
    }

    pub fn routing(&self, location: &str, options: &str) -> Routing {
        let routes = vec![format!("{location}:{},tls=none{options}", self.task_port)];
        Routing { service_name: location.into(), routes, wants_tasks: true, ..Routing::default() }
    }

    pub fn route(&self, location: &str, options: &str, tasks: &[&str]) {
        self.update(self.routing(location, options), tasks);
    }

    /// A task's id is its position and its address, as in `0@127.0.0.1`.
    pub fn update(&self, routing: Routing, tasks: &[&str]) {
        let backends = tasks.iter().enumerate().map(|(n, task)| (format!("{n}@{task}"), task.to_string()));
        let id = routing.service_name.clone();
        let set = vec![RoutedService { id, routing: Some(routing), backends: backends.collect() }];
        self.server.update(ProxyCommand { kind: Kind::Update.into(), set, ..ProxyCommand::default() });
    }

    pub fn configure(&self, settings: ProxySettings) {
        let kind = Kind::Update.into();
        self.server.update(ProxyCommand { kind, settings: Some(settings), ..ProxyCommand::default() });
    }

    pub fn errors(&self, cause: &str) -> u64 {
        self.server.shared.errors.counts()[cause]
    }

    pub fn retries(&self) -> u64 {
        self.server.shared.table.traffic().iter().map(|traffic| traffic.retries).sum()
    }

    pub async fn next_error_line(&self) -> String {
        wait("a line in the error log", || self.error_lines.try_recv().ok()).await
    }

    /// Returns the only entry of the access log.
    pub async fn access_entry(&self) -> Value {
        let path = self.logs.path().join("access.log");
        wait("the access log", || serde_json::from_slice(&std::fs::read(&path).ok()?).ok()).await
    }

    pub async fn open(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let _ = stream.write_all(request.replace('\n', "\r\n").as_bytes()).await;
        stream
    }

    /// Sends a request over HTTP/2, on a connection of its own.
    pub async fn ask_http2(&self, request: Builder) -> Response<Incoming> {
        let stream = TokioIo::new(self.open("").await);
        let (mut client, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        client.send_request(request.body(String::new()).unwrap()).await.unwrap()
    }

    /// Returns what curl prints. It uses HTTP/2, and asks for the host `web`.
    pub async fn curl(&self, arguments: &[&str]) -> String {
        let output = Command::new("curl")
            .args(["-sSg", "--noproxy", "*", "--http2-prior-knowledge", "--connect-to"])
            .arg(format!("::{}", self.address))
            .args(arguments)
            .output()
            .await
            .expect("curl is installed");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into()
    }

    /// Returns all that the proxy sends until it closes the connection.
    pub async fn raw(&self, request: &str) -> String {
        until_closed(self.open(request).await).await
    }

    pub async fn ask(&self, line: &str, headers: &str) -> String {
        self.raw(&format!("{line} HTTP/1.1\nHost: web\nConnection: close\n{headers}\n")).await
    }
}

pub async fn until_closed(mut stream: impl AsyncRead + Unpin) -> String {
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into()
}

pub async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(stream.read_u8().await.unwrap().into());
    }
    text
}

#[track_caller]
pub fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

pub fn status(answer: &str) -> &str {
    answer.split(' ').nth(1).unwrap_or(answer)
}

pub async fn wait<T>(what: &str, poll: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        sleep(Duration::from_millis(5)).await;
    }
}
