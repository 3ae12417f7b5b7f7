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
    #[error("cannot read the request")]
    Request(#[source] hyper::Error),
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
    #[error("the secret of basic-auth is missing, or is not an htpasswd file")]
    Htpasswd,
    #[error("the server of forward-auth gave no verdict")]
    ForwardAuth(#[source] Box<AuthError>),
}

#[derive(Debug, thiserror::Error)]
pub enum AuthError {
    #[error("its service does not exist, has no route, or has no ready task")]
    NoTask,
    #[error("cannot resolve its name")]
    Resolve(#[source] io::Error),
    #[error("no certificate can have its name")]
    Name,
    /// For a server outside the swarm, `task` is an address.
    #[error("asking {task}")]
    Task { task: String, source: Error },
    #[error("it answered {0}")]
    Status(http::StatusCode),
    #[error("cannot read its answer")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("it did not answer within the route's timeout")]
    Timeout,
}

/// The classes by which errors are counted and rate-limited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Accept,
    Certificate,
    Tls,
    TlsAbandoned,
    BadRequest,
    ConnectRefused,
    ConnectTimeout,
    Connect,
    TaskTls,
    ProxyHeader,
    Send,
    Timeout,
    BadResponse,
    Auth,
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
            Self::Request(_) => Cause::BadRequest,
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
            Self::Htpasswd | Self::ForwardAuth(_) => Cause::Auth,
        }
    }
}

impl Cause {
    /// The causes that an [`Error`] can have.
    pub const ALL: [Self; 14] = [
        Self::Accept,
        Self::Certificate,
        Self::Tls,
        Self::TlsAbandoned,
        Self::BadRequest,
        Self::ConnectRefused,
        Self::ConnectTimeout,
        Self::Connect,
        Self::TaskTls,
        Self::ProxyHeader,
        Self::Send,
        Self::Timeout,
        Self::BadResponse,
        Self::Auth,
    ];

    /// The name in metrics and logs, on which users rely.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Accept => "accept",
            Self::Certificate => "certificate",
            Self::Tls => "tls",
            Self::TlsAbandoned => "tls_abandoned",
            Self::BadRequest => "bad_request",
            Self::ConnectRefused => "connect_refused",
            Self::ConnectTimeout => "connect_timeout",
            Self::Connect => "connect",
            Self::TaskTls => "task_tls",
            Self::ProxyHeader => "proxy_header",
            Self::Send => "send",
            Self::Timeout => "timeout",
            Self::BadResponse => "bad_response",
            Self::Auth => "auth",
            Self::Application => "application",
            Self::NoTask => "no_task",
            Self::Maintenance => "maintenance",
        }
    }
}
