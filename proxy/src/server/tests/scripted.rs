//! A task whose bytes the test itself reads and writes.

use proto::route::Routing;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::setup::{Setup, read_until};

pub const GET: &str = "GET / HTTP/1.1\nHost: web\n\n";
pub const NO_CONTENT: &str = "HTTP/1.1 204 No Content\n\n";
pub const LOOPBACK: &[&str] = &["127.0.0.1"];

pub struct ScriptedTask(TcpListener);

impl ScriptedTask {
    pub async fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    /// Starts a proxy that routes the host `web` to a new task.
    pub async fn behind_proxy(options: &str) -> (Setup, Self) {
        let setup = Setup::new("").await;
        let task = Self::new().await;
        setup.update(task.routing("web", &format!(",tls=none{options}")), LOOPBACK);
        (setup, task)
    }

    pub fn port(&self) -> u16 {
        self.0.local_addr().unwrap().port()
    }

    pub fn routing(&self, location: &str, options: &str) -> Routing {
        let routes = vec![format!("{location}:{}{options}", self.port())];
        Routing { service_name: location.into(), routes, ..Routing::default() }
    }

    pub async fn accept(&self) -> TcpStream {
        self.0.accept().await.unwrap().0
    }
}

pub async fn read_head(stream: &mut TcpStream) -> String {
    read_until(stream, "\r\n\r\n").await
}

pub async fn send(stream: &mut (impl AsyncWrite + Unpin), text: &str) {
    stream.write_all(text.replace('\n', "\r\n").as_bytes()).await.unwrap();
}

/// Answers the next request, and returns its head.
pub async fn answer(stream: &mut TcpStream, response: &str) -> String {
    let head = read_head(stream).await;
    send(stream, response).await;
    head
}
