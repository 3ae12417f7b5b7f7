//! A registry with one image that serves nothing at the first attempt: its token server is down, each blob is refused
//! by a rate limit, and then breaks off once.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::image::{Image, digest};

const BUSY: &str = "Content-Type: text/plain\r\nRetry-After: 0\r\n";

pub struct BusyRegistry {
    pub host: String,
    contents: Arc<Contents>,
    /// Stops the server when it is dropped.
    _server: JoinSet<()>,
}

struct Contents {
    host: String,
    /// By path.
    documents: HashMap<String, Vec<u8>>,
    /// All requests so far: the path, and the range if there was one.
    requests: Mutex<Vec<(String, Option<usize>)>>,
}

struct Answer {
    status: &'static str,
    headers: String,
    body: Vec<u8>,
    /// The bytes at the end that are announced and never sent.
    missing: usize,
}

impl BusyRegistry {
    /// Starts a registry with `image` as `app:v1`, over plain HTTP.
    pub async fn start(image: &Image) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let blobs = image.layers.iter().chain([&image.config]);
        let blobs = blobs.map(|blob| (format!("/v2/app/blobs/{}", digest(blob)), blob.clone()));
        let manifest = [("/v2/app/manifests/v1".to_owned(), image.manifest.clone())];
        let documents = blobs.chain(manifest).collect();
        let contents = Arc::new(Contents { host: host.clone(), documents, requests: Mutex::default() });
        let mut server = JoinSet::new();
        let served = contents.clone();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, served.clone()));
            }
        });
        Self { host, contents, _server: server }
    }

    /// The positions from which interrupted downloads went on.
    pub fn continued_from(&self) -> Vec<usize> {
        self.contents.requests.lock().unwrap().iter().filter_map(|(_, range)| *range).collect()
    }
}

/// Answers one request, and closes the connection.
async fn serve(mut stream: TcpStream, contents: Arc<Contents>) {
    let (mut request, mut part) = (Vec::new(), vec![0; 16 << 10]);
    while !request.ends_with(b"\r\n\r\n") {
        match stream.read(&mut part).await {
            Ok(length @ 1..) => request.extend_from_slice(&part[..length]),
            _ => return,
        }
        // A TLS handshake: the client has to learn that this is plain HTTP.
        if request[0] == 0x16 {
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
            return;
        }
    }
    let Answer { status, headers, body, missing } = contents.answer(&String::from_utf8(request).unwrap());
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\n{headers}Content-Length: {length}\r\nConnection: close\r\n\r\n");
    // The client may have gone away.
    let _ = stream.write_all(head.as_bytes()).await;
    let _ = stream.write_all(&body[..length - missing]).await;
    let _ = stream.shutdown().await;
}

impl Contents {
    fn answer(&self, request: &str) -> Answer {
        let request = request.to_lowercase();
        let path = request.split([' ', '?']).nth(1).unwrap().to_owned();
        let range = request.split("range: bytes=").nth(1).and_then(|rest| rest.split('-').next());
        let range = range.map(|offset| offset.parse().unwrap());
        let earlier = {
            let mut requests = self.requests.lock().unwrap();
            requests.push((path.clone(), range));
            requests.iter().filter(|(of, _)| *of == path).count() - 1
        };
        let plain = |status, headers: &str, body: &str| Answer {
            status,
            headers: headers.to_owned(),
            body: body.as_bytes().to_vec(),
            missing: 0,
        };
        match path.as_str() {
            "/token" if earlier == 0 => return plain("503 Service Unavailable", BUSY, "maintenance"),
            "/token" => return plain("200 OK", "", r#"{"token":"issued"}"#),
            _ if !request.contains("authorization: bearer issued") => {
                let challenge = format!("WWW-Authenticate: Bearer realm=\"http://{}/token\"\r\n", self.host);
                return plain("401 Unauthorized", &challenge, "");
            }
            _ if path.contains("/blobs/") && earlier == 0 => {
                return plain("429 Too Many Requests", BUSY, "slow down");
            }
            _ => {}
        }
        let Some(document) = self.documents.get(&path) else { return plain("404 Not Found", "", "") };
        let missing = if earlier == 1 && path.contains("/blobs/") { 10 } else { 0 };
        let status = if range.is_some() { "206 Partial Content" } else { "200 OK" };
        let body = document[range.unwrap_or(0)..].to_vec();
        Answer { status, headers: String::new(), body, missing }
    }
}
