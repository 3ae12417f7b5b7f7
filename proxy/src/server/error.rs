//! The errors of a running proxy. They are for the operator: a client gets a `refusal`.

use std::io::{self, ErrorKind};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot accept a connection")]
    Accept(#[source] io::Error),
    #[error("cannot load the certificate")]
    Certificate(#[source] identity::web::Error),
    #[error("the TLS handshake failed")]
    Handshake(#[source] io::Error),
    #[error("cannot connect")]
    Connect(#[source] io::Error),
    #[error("the TLS handshake with the task failed")]
    TaskTls(#[source] io::Error),
    #[error("no valid PROXY header has come, although --proxy-protocol-from lists this address")]
    ProxyHeader(#[source] io::Error),
    #[error("the request got no valid response")]
    Send(#[source] hyper::Error),
    #[error("the task did not answer within the route's timeout")]
    Timeout,
    #[error("the response switches to a protocol that the request did not offer")]
    UnexpectedUpgrade,
}

/// The classes by which errors are counted and rate-limited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Accept,
    Certificate,
    Tls,
    TlsAbandoned,
    ConnectRefused,
    ConnectTimeout,
    Connect,
    TaskTls,
    ProxyHeader,
    Send,
    Timeout,
    BadResponse,
    // The following causes explain a response, but are no `Error` of the proxy. They must stay last.
    Application,
    NoTask,
    Maintenance,
}

impl Error {
    pub fn cause(&self) -> Cause {
        match self {
            Self::Accept(_) => Cause::Accept,
            Self::Certificate(_) => Cause::Certificate,
            Self::Handshake(error) => match error.kind() {
                // The errors of rustls have this kind. The others come from the socket or the timeout.
                ErrorKind::InvalidData => Cause::Tls,
                _ => Cause::TlsAbandoned,
            },
            Self::Connect(error) => match error.kind() {
                ErrorKind::ConnectionRefused => Cause::ConnectRefused,
                ErrorKind::TimedOut => Cause::ConnectTimeout,
                _ => Cause::Connect,
            },
            Self::TaskTls(_) => Cause::TaskTls,
            Self::ProxyHeader(_) => Cause::ProxyHeader,
            Self::Send(error) if error.is_parse() => Cause::BadResponse,
            Self::Send(_) => Cause::Send,
            Self::Timeout => Cause::Timeout,
            Self::UnexpectedUpgrade => Cause::BadResponse,
        }
    }
}

impl Cause {
    /// The causes that an [`Error`] can have.
    pub const ALL: [Self; 12] = [
        Self::Accept,
        Self::Certificate,
        Self::Tls,
        Self::TlsAbandoned,
        Self::ConnectRefused,
        Self::ConnectTimeout,
        Self::Connect,
        Self::TaskTls,
        Self::ProxyHeader,
        Self::Send,
        Self::Timeout,
        Self::BadResponse,
    ];

    /// The name in metrics and logs, on which users rely.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Certificate => "certificate",
            Self::Tls => "tls",
            Self::TlsAbandoned => "tls_abandoned",
            Self::ConnectRefused => "connect_refused",
            Self::ConnectTimeout => "connect_timeout",
            Self::Connect => "connect",
            Self::TaskTls => "task_tls",
            Self::ProxyHeader => "proxy_header",
            Self::Send => "send",
            Self::Timeout => "timeout",
            Self::BadResponse => "bad_response",
            Self::Application => "application",
            Self::NoTask => "no_task",
            Self::Maintenance => "maintenance",
        }
    }
}
