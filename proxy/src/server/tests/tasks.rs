//! Stand-ins for tasks. They share a port, and each one's address decides how it behaves.

use std::net::SocketAddr;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

/// These echo.
pub const WORKING: [&str; 4] = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"];
/// Reads a request, and closes the connection.
pub const CRASHING: &str = "127.0.0.5";
/// Answers in another protocol.
pub const NOT_HTTP: &str = "127.0.0.6";
/// Holds its port, but does not listen.
pub const REFUSING: &str = "127.0.0.7";

/// Starts all tasks, and returns their port.
pub fn start() -> u16 {
    // The kernel finds a port that is free on the first address, but it may be in use on another.
    let sockets = (0..100).find_map(|_| bind_all()).expect("a port is free on all addresses");
    let port = sockets[0].local_addr().unwrap().port();

    for socket in sockets {
        if socket.local_addr().unwrap().ip().to_string() == REFUSING {
            tokio::spawn(hold(socket));
            continue;
        }
        let listener = socket.listen(1024).unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_task(stream));
            }
        });
    }
    port
}

fn bind_all() -> Option<Vec<TcpSocket>> {
    let mut sockets = Vec::new();
    let mut port = 0;
    for address in WORKING.into_iter().chain([CRASHING, NOT_HTTP, REFUSING]) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(address.parse().unwrap(), port)).ok()?;
        port = socket.local_addr().unwrap().port();
        sockets.push(socket);
    }
    Some(sockets)
}

async fn hold(_socket: TcpSocket) {
    std::future::pending::<()>().await;
}

async fn serve_task(mut stream: TcpStream) {
    let task = stream.local_addr().unwrap().ip().to_string();
    if task == NOT_HTTP {
        stream.read_u8().await.unwrap();
        stream.write_all(b"-ERR unknown command\r\n").await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
        return;
    }

    serve_echo(task, stream).await;
}

pub async fn serve_echo(task: String, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    let service = service_fn(|request| echo(task.clone(), request));
    let _ = Builder::new(TokioExecutor::new())
        .serve_connection_with_upgrades(TokioIo::new(stream), service)
        .await;
}

/// Answers with the request's body, and describes its head in the header `Seen`.
async fn echo(task: String, mut request: Request<Incoming>) -> Result<Response<Incoming>, &'static str> {
    let seen = format!("{task} {} {:?} {:?}", request.uri(), request.version(), request.headers());
    let mut response = Response::builder().header("seen", seen.replace('"', ""));
    match request.uri().path() {
        _ if task == CRASHING => return Err("crashed"),
        "/crash" => return Err("crashed"),
        "/switch" => response = response.status(101),
        "/fail" => response = response.status(500),
        "/never" => std::future::pending().await,
        "/socket" if request.headers().contains_key("upgrade") => {
            let upgrade = hyper::upgrade::on(&mut request);
            tokio::spawn(async move {
                let (mut reader, mut writer) = tokio::io::split(TokioIo::new(upgrade.await.unwrap()));
                tokio::io::copy(&mut reader, &mut writer).await
            });
            response = response.status(101);
        }
        _ => {}
    }
    Ok(response.body(request.into_body()).unwrap())
}
