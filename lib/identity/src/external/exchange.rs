//! Sends one request to a signer and reads the answer, over HTTP/1.1 and a TLS connection of its own.
//!
//! Time and size are limited whatever the other side does. Redirections are not followed.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use http::header::{CONTENT_TYPE, HOST};
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::message::{self, Outcome, SignRequest};
use super::{Endpoint, Flaw, MAX_ANSWER_BYTES, TIMEOUT};
use crate::{certificate_error, dial};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no answer within {TIMEOUT:?}")]
    Timeout,
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("cannot recognise it as a signer of this swarm: {0}")]
    Handshake(io::Error),
    #[error("the connection has failed: {0}")]
    Broken(String),
    #[error("it answered {0}")]
    Status(String, StatusCode),
    #[error("its answer is larger than {MAX_ANSWER_BYTES} bytes")]
    TooLarge,
    #[error("its answer is not one of the CFSSL sign API: {0}")]
    Malformed(serde_json::Error),
    #[error("it refused: {0}")]
    Refused(String),
    #[error("what it signed is not used: {0}")]
    Certificate(#[from] Flaw),
}

impl Error {
    /// Returns whether the signer or the connection has failed, rather than the request.
    pub(super) fn is_outage(&self) -> bool {
        match self {
            Self::Timeout | Self::Connect(_) | Self::Handshake(_) | Self::Broken(_) => true,
            Self::Status(_, status) => status.is_server_error(),
            Self::TooLarge | Self::Malformed(_) | Self::Refused(_) | Self::Certificate(_) => false,
        }
    }
}

/// Posts the request, and returns the certificate (PEM) of the answer.
pub(super) async fn post(
    endpoint: &Endpoint,
    tls: Arc<ClientConfig>,
    sign_request: &SignRequest,
) -> Result<String, Error> {
    let asking = async { send(endpoint, connect(endpoint, tls).await?, sign_request).await };
    let (status, answer) = tokio::time::timeout(TIMEOUT, asking).await.map_err(|_| Error::Timeout)??;
    if status != StatusCode::OK {
        let said = format!("{status}: {}", String::from_utf8_lossy(&answer));
        return Err(Error::Status(message::printable(said.trim_end_matches([':', ' '])), status));
    }
    match message::read(&answer).map_err(Error::Malformed)? {
        Outcome::Certificate(pem) => Ok(pem),
        Outcome::Refused(reason) => Err(Error::Refused(reason)),
    }
}

async fn connect(endpoint: &Endpoint, tls: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, Error> {
    let stream = TcpStream::connect((endpoint.host.as_str(), endpoint.port)).await;
    let handshake = TlsConnector::from(tls).connect(endpoint.name.clone(), stream.map_err(Error::Connect)?);
    handshake.await.map_err(|error| Error::Handshake(dial::legible(error)))
}

async fn send(
    endpoint: &Endpoint,
    stream: TlsStream<TcpStream>,
    sign_request: &SignRequest,
) -> Result<(StatusCode, Vec<u8>), Error> {
    let body =
        serde_json::to_string(sign_request).expect("all parts of a sign request can be written as JSON");
    let uri = &endpoint.uri;
    let request = Request::post(uri.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, uri.authority().map_or("", |authority| authority.as_str()))
        .header(CONTENT_TYPE, "application/json")
        .body(body)
        .expect("a path and a host that were parsed are good");
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
    let exchange = async {
        let answer = sender.send_request(request).await.map_err(broken)?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), MAX_ANSWER_BYTES).collect().await;
        let body = body.map_err(|error| match error.downcast_ref::<LengthLimitError>() {
            Some(_) => Error::TooLarge,
            None => Error::Broken(innermost(error.as_ref())),
        })?;
        Ok((status, body.to_bytes().to_vec()))
    };
    // A connection that fails before it has the request keeps the cause to itself: the exchange only finds it closed.
    tokio::select! {
        biased;
        Err(error) = connection => Err(broken(error)),
        outcome = exchange => outcome,
    }
}

fn broken(error: hyper::Error) -> Error {
    Error::Broken(innermost(&error))
}

/// Returns the innermost cause. In TLS 1.3 a server checks its client after the handshake, so the cause may be an alert
/// inside of other errors.
fn innermost(error: &(dyn StdError + 'static)) -> String {
    let innermost = proto::root_cause(error);
    certificate_error::explain_text(innermost).unwrap_or_else(|| innermost.to_string())
}
