//! Lets a client and a task switch to another protocol, such as WebSocket (RFC 9110, section 7.8).
//!
//! Invariant: they never switch to a form of HTTP, whose requests would pass the proxy unchecked.

use std::convert::Infallible;
use std::sync::OnceLock;

use bytes::Bytes;
use http::header::{CONNECTION, UPGRADE};
use http::request::Parts;
use http::{Extensions, HeaderMap, HeaderValue, Request, Response};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io;

use super::error::Error;
use super::fields::items;
use super::headers::remove_hop_by_hop;

/// A request with the headers of RFC 6455. Some servers and clients know them only in this spelling.
const SPELLING_SAMPLE: &[u8] = b"GET / HTTP/1.0\r\n\
    Sec-WebSocket-Accept:\r\n\
    Sec-WebSocket-Extensions:\r\n\
    Sec-WebSocket-Key:\r\n\
    Sec-WebSocket-Protocol:\r\n\
    Sec-WebSocket-Version:\r\n\r\n";

/// A client's offer to switch protocols.
pub struct Upgrade {
    client: OnUpgrade,
    protocols: HeaderValue,
    spelling: Extensions,
}

/// The two connections of an accepted offer. It travels in the extensions of the 101.
#[derive(Clone)]
pub struct Tunnel {
    client: OnUpgrade,
    task: OnUpgrade,
}

impl Upgrade {
    /// Returns `None` if the request offers no allowed protocol. It is then an ordinary request.
    pub async fn take(head: &mut Parts) -> Option<Box<Self>> {
        let client = head.extensions.remove::<OnUpgrade>()?;
        let protocols = allowed_protocols(&head.headers)?;
        let spelling = Box::pin(websocket_spelling()).await;
        Some(Box::new(Self { client, protocols, spelling }))
    }

    /// Adds the offer to the request for the task.
    pub fn offer(&self, head: &mut Parts) {
        announce(&mut head.headers, self.protocols.clone());
        head.extensions.extend(self.spelling.clone());
    }

    /// Rewrites the task's 101 for the client, and adds the [`Tunnel`].
    pub fn switch(self, response: &mut Response<Incoming>) -> Result<(), Error> {
        if !items(response.headers(), &UPGRADE, b',').all(|protocol| self.offers(protocol)) {
            return Err(Error::UnexpectedUpgrade);
        }

        let chosen = response.headers().get(UPGRADE).cloned().unwrap_or(self.protocols);
        remove_hop_by_hop(response.headers_mut());
        announce(response.headers_mut(), chosen);
        response.extensions_mut().extend(self.spelling);

        let task = hyper::upgrade::on(&mut *response);
        response.extensions_mut().insert(Tunnel { client: self.client, task });
        Ok(())
    }

    fn offers(&self, protocol: &[u8]) -> bool {
        let mut offered = self.protocols.as_bytes().split(|byte| *byte == b',');
        offered.any(|offered| offered.trim_ascii().eq_ignore_ascii_case(protocol))
    }
}

fn allowed_protocols(headers: &HeaderMap) -> Option<HeaderValue> {
    let allowed = Vec::from_iter(items(headers, &UPGRADE, b',').filter(|protocol| is_allowed(protocol)));
    HeaderValue::from_bytes(&allowed.join(&b", "[..])).ok().filter(|list| !list.is_empty())
}

fn is_allowed(protocol: &[u8]) -> bool {
    let protocol = String::from_utf8_lossy(protocol).to_ascii_lowercase();
    // Servers differ in how they split the header, so each word counts. Drafts had names such as h2c-14.
    let mut words = protocol.split(|character: char| !character.is_ascii_alphanumeric());
    let is_http2 = words.any(|word| word == "h2" || word.starts_with("h2c"));

    !is_http2 && !matches!(protocol.split('/').next(), Some("" | "http" | "tls"))
}

fn announce(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocols);
}

/// hyper spells headers as a private extension says, which only its parser can make. Recording the spelling of
/// all requests would slow them down, so hyper parses a sample once.
async fn websocket_spelling() -> Extensions {
    static SPELLING: OnceLock<Extensions> = OnceLock::new();

    if SPELLING.get().is_none() {
        let record = service_fn(|request: Request<Incoming>| {
            SPELLING.get_or_init(|| request.extensions().clone());
            std::future::ready(Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())))
        });
        let sample = TokioIo::new(io::join(std::io::Cursor::new(SPELLING_SAMPLE.to_vec()), io::sink()));
        let parsing = http1::Builder::new().preserve_header_case(true).serve_connection(sample, record);
        let _ = parsing.await;
    }
    SPELLING.get().cloned().unwrap_or_default()
}

impl Tunnel {
    /// Copies in both directions until they end, or until `revoked` returns.
    pub async fn run(self, revoked: impl Future<Output = ()>) {
        let Ok((client, task)) = tokio::try_join!(self.client, self.task) else { return };
        let mut client = TokioIo::new(client);
        let mut task = TokioIo::new(task);

        tokio::select! {
            _ = io::copy_bidirectional(&mut client, &mut task) => {}
            () = revoked => {}
        }
    }
}
