//! The server on real sockets, between raw clients and tasks that echo. The stories cover TLS.

#![expect(clippy::disallowed_methods, reason = "spawned tasks end with the runtime of their test")]

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::stream;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use proto::route::proxy_command::Kind;
use proto::route::{RoutedService, Routing};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

/// A task at one of these addresses echoes. One at `CRASHING` closes the connection after it has read a request.
const WORKING: [&str; 2] = ["127.0.0.1", "127.0.0.2"];
const CRASHING: &str = "127.0.0.3";

struct Setup {
    server: Arc<Server>,
    address: SocketAddr,
    task_port: u16,
    _logs: tempfile::TempDir,
}

impl Setup {
    /// The service `web` has the host name `web`, and one task.
    async fn new(options: &str) -> Self {
        let (tasks, listener) =
            (TcpListener::bind("0.0.0.0:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let logs = tempfile::tempdir().unwrap();
        let server = Server::new(AccessLog::start(logs.path().into()).0, ErrorLog::new().0);
        let setup = Self {
            server,
            address: listener.local_addr().unwrap(),
            task_port: tasks.local_addr().unwrap().port(),
            _logs: logs,
        };
        setup.server.listen(listener, false);
        setup.route("web", options, &WORKING[..1]);
        tokio::spawn(async move {
            while let Ok((stream, _)) = tasks.accept().await {
                tokio::spawn(serve_task(stream));
            }
        });
        setup
    }

    fn route(&self, location: &str, options: &str, tasks: &[&str]) {
        let routes = vec![format!("{location}:{},tls=none{options}", self.task_port)];
        let routing =
            Routing { service_name: location.into(), routes, wants_tasks: true, ..Routing::default() };
        let backends = tasks.iter().map(|task| (task.to_string(), task.to_string())).collect();
        let set = vec![RoutedService { id: location.into(), routing: Some(routing), backends }];
        self.server.update(ProxyCommand { kind: Kind::Update.into(), set, removed: Vec::new() });
    }

    async fn open(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let _ = stream.write_all(request.replace('\n', "\r\n").as_bytes()).await;
        stream
    }

    /// Returns all that the proxy sends until it closes the connection.
    async fn raw(&self, request: &str) -> String {
        until_closed(self.open(request).await).await
    }

    async fn ask(&self, line: &str, headers: &str) -> String {
        self.raw(&format!("{line} HTTP/1.1\nHost: web\nConnection: close\n{headers}\n")).await
    }
}

async fn until_closed(mut stream: TcpStream) -> String {
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8_lossy(&answer).into()
}

async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(stream.read_u8().await.unwrap().into());
    }
    text
}

async fn serve_task(stream: TcpStream) {
    let task = stream.local_addr().unwrap().ip().to_string();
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

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

#[tokio::test]
async fn the_most_specific_route_wins() {
    let setup = Setup::new("").await;
    for location in ["*.a.test", "x.a.test/api", "x.a.test/api/v2"] {
        setup.route(location, "", &[]);
    }
    for (host, path, expected) in [
        ("x.a.test", "/api", Some("x.a.test/api")),
        ("x.a.test", "/api/v2/long/path", Some("x.a.test/api/v2")),
        ("x.a.test", "/api/v2é", Some("x.a.test/api")),
        ("x.a.test", "/apiary", Some("*.a.test")),
        ("y.x.a.test", "/", None),
        ("a.test", "/", None),
    ] {
        assert_eq!(
            setup.server.shared.table.find(host, path).map(|it| it.route.location()).as_deref(),
            expected,
            "{host}{path}"
        );
    }
    assert_has(
        &setup.raw("GET / HTTP/1.0\nHost: Y.A.Test.:80\n\n").await,
        "503 Service Unavailable\nThe service has no ready task",
    );
    setup.route("web/api", ",strip-prefix", &WORKING);
    assert_has(&setup.ask("GET /api?q=1", "").await, " /?q=1 ");
}

#[tokio::test]
async fn only_a_trusted_client_sets_forwarding_headers() {
    let setup = Setup::new("").await;
    let forged = "X-Forwarded-For: forged\nX_Real_IP: forged\nForwarded: forged\n\
                  X-Forwarded-Proto: https\nHop: forged\nConnection: hop, x-real-ip\n";
    let answer = setup.ask("GET /", &format!("{forged}Cookie: a=1\nCookie: b=2\n")).await;
    assert!(!answer.contains("forged") && !answer.contains("https"), "{answer}");
    for header in
        ["x-forwarded-for: 127.0.0.1", "x-real-ip: 127.0.0.1", "x-forwarded-host: web", "cookie: a=1; b=2"]
    {
        assert_has(&answer, header);
    }
    setup.route("web", ",trust=127.0.0.0/8", &WORKING);
    let answer = setup.ask("GET /", forged).await;
    assert_has(&answer, "x-forwarded-for: forged, 127.0.0.1");
    assert_has(&answer, "x-forwarded-proto: https");
}

#[tokio::test]
async fn ambiguous_and_huge_requests_reach_no_task() {
    let setup = Setup::new("").await;
    for (line, headers, status) in [
        ("POST /", "Content-Length: 1\nContent-Length: 2\n", "400"),
        ("POST /", "Transfer-Encoding: gzip, chunked\n", "400"),
        ("POST /", "Transfer-Encoding : chunked\n", "400"),
        ("GET /", "Host: other\n", "400"),
        ("GET /a/%2E%2e/b", "", "400"),
        ("GET /a/..;/b", "", "400"),
        ("CONNECT web:22", "", "400"),
        ("GET /", &format!("Big: {}\n", "x".repeat(66_000)), "431"),
        ("GET /", &"Many: x\n".repeat(101), "431"),
    ] {
        assert_eq!(&setup.ask(line, headers).await[9..12], status, "{line} {headers:.60}");
    }
    for lengths in
        ["Content-Length: 40\nTransfer-Encoding: chunked", "Transfer-Encoding: chunked\nContent-Length: 40"]
    {
        let smuggled = "GET /smuggled HTTP/1.0\nHost: web\n\n";
        let answer = setup.raw(&format!("POST / HTTP/1.1\nHost: web\n{lengths}\n\n0\n\n{smuggled}")).await;
        assert!(!answer.contains("/smuggled") && !answer.contains("content-length: 40"), "{answer}");
    }
}

#[tokio::test]
async fn slow_clients_and_tasks_are_cut_off() {
    let setup = Setup::new(",timeout=1s,idle-timeout=1s").await;
    let (head, body, task, stream) = tokio::join!(
        setup.raw("GET / HTTP/1.1\nHost: w"),
        setup.ask("POST /", "Content-Length: 5\n"),
        setup.ask("GET /never", ""),
        setup.ask("POST /", "Transfer-Encoding: chunked\n\n1\nx"),
    );
    assert_eq!([&head, &body[9..12], &task[9..12]], ["", "408", "504"]);
    assert!(stream.ends_with("x\r\n"), "{stream}");
}

#[tokio::test]
async fn a_flood_of_reset_streams_closes_the_connection() {
    let setup = Setup::new("").await;
    let frame = |kind: u8, flags: u8, id: u32, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags], &id.to_be_bytes()[..], payload].concat()
    };
    let mut stream = setup.open("PRI * HTTP/2.0\n\nSM\n\n\0\0\0\x04\0\0\0\0\0").await;
    stream.set_nodelay(true).unwrap();
    // Each stream waits for the answer to a ping. That is too slow for the limit of the library.
    for id in (1..4000).step_by(2) {
        let request =
            [frame(1, 5, id, b"\x82\x86\x04\x06/never\x01\x03web"), frame(6, 0, 0, b"pingpong")].concat();
        stream.write_all(&request).await.unwrap();
        if read_until(&mut stream, "pingpong").await.contains("\0\0\x08\x07\0") {
            until_closed(stream).await;
            return assert_has(&setup.ask("GET /", "").await, "200 OK");
        }
        stream.write_all(&frame(3, 0, id, &[0, 0, 0, 8])).await.unwrap();
    }
    panic!("no GOAWAY has come");
}

#[tokio::test]
async fn bodies_and_websockets_stream_while_the_server_retires() {
    let setup = Setup::new("").await;
    let mut socket =
        setup.open("GET /socket HTTP/1.1\nHost: web\nConnection: upgrade\nUpgrade: WebSocket\n\n").await;
    assert_has(&read_until(&mut socket, "\r\n\r\n").await, "101 Switching");
    let mut upload = setup.open("POST / HTTP/1.1\nHost: web\nTransfer-Encoding: chunked\n\n5\nfirst\n").await;
    read_until(&mut upload, "first").await;

    setup.server.stop_accepting().await;
    upload.write_all(b"4\r\nlast\r\n0\r\n\r\nGET / HTTP/1.1\r\nHost: web\r\n\r\n").await.unwrap();
    read_until(&mut upload, "last").await;
    assert_has(&until_closed(upload).await, "Connection: close");
    socket.write_all(b"hello").await.unwrap();
    read_until(&mut socket, "hello").await;
    drop(socket);
    setup.server.drained().await;
}

#[tokio::test]
async fn grpc_reaches_the_task_over_http2_and_keeps_its_trailers() {
    let setup = Setup::new("").await;
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(setup.open("").await))
            .await
            .unwrap();
    tokio::spawn(connection);
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 5.into())]);
    let frames =
        [Frame::data(Bytes::from("message")), Frame::trailers(trailers.clone())].map(Ok::<_, hyper::Error>);
    let request =
        Request::post("http://web/a.B/C").header("content-type", "application/grpc").header("te", "trailers");
    let response =
        client.send_request(request.body(StreamBody::new(stream::iter(frames))).unwrap()).await.unwrap();
    for part in ["http://web/a.B/C HTTP/2.0", "te: trailers"] {
        assert_has(response.headers()["seen"].to_str().unwrap(), part);
    }
    assert_eq!(response.collect().await.unwrap().trailers(), Some(&trailers));
}

#[tokio::test]
async fn only_idempotent_requests_are_repeated() {
    for (method, expected) in [("PUT /", ["200", "200"]), ("POST /", ["200", "502"])] {
        let setup = Setup::new("").await;
        setup.route("web", "", &[WORKING[0], CRASHING]);
        for status in expected {
            let answer = setup.ask(method, "Content-Length: 6\n\nbody").await;
            assert_eq!((&answer[9..12], answer.ends_with("body\r\n")), (status, status == "200"));
        }
    }
}

#[tokio::test]
async fn a_session_stays_with_its_task_until_that_is_replaced() {
    let setup = Setup::new("").await;
    setup.route("web", ",sticky", &WORKING);
    let first = setup.ask("GET /", "").await;
    let cookie = format!("{}\n", first.split("Set-").nth(1).unwrap().split(';').next().unwrap());
    for _ in 0..3 {
        assert_has(&setup.ask("GET /", &cookie).await, "Seen: 127.0.0.1");
    }
    setup.route("web", ",sticky", &WORKING[1..]);
    assert_has(&setup.ask("GET /", &cookie).await, "Set-Cookie");
}
