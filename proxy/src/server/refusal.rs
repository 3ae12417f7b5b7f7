//! The errors that the proxy answers by itself. They tell a stranger nothing about the swarm.

use http::StatusCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("The request must name exactly one host.")]
    Host,
    #[error("The path must begin with a slash, and must not contain \".\" or \"..\" as a segment.")]
    Path,
    #[error("The length of the request's body is ambiguous or wrong.")]
    Framing,
    #[error("The request's headers are too large.")]
    HeadTooLarge,
    #[error("This connection has cancelled too many requests.")]
    Flood,
    #[error("No route matches this host name and path.")]
    NoRoute,
    #[error("This host name needs a connection of its own.")]
    Misdirected,
    #[error("The path could be read as another one. Check its slashes, its case and its encoding.")]
    AmbiguousPath,
    #[error("Your address may not use this site.")]
    Address,
    #[error("Your address has sent too many requests.")]
    Rate { wait_secs: u32 },
    #[error("This site needs a valid user name and password.")]
    Password,
    #[error("Your address has tried too many wrong passwords.")]
    FailedLogins { wait_secs: u32 },
    #[error("Pages of this origin may not call this site.")]
    CrossOrigin,
    #[error("You may no longer use this site.")]
    Revoked,
    #[error("Too many passwords are waiting to be checked.")]
    TooManyLogins,
    #[error("Logins cannot be checked at the moment.")]
    AuthUnavailable,
    #[error("The authentication server is itself behind forward-auth. It needs a route without that option.")]
    AuthLoop,
    #[error(
        "The URL of forward-auth leads to a route. Name the service instead, or add trust= and \
         trust-header=X-Forwarded-* to that route."
    )]
    UntrustedSubrequest,
    #[error("The request's body is too large.")]
    BodyTooLarge,
    #[error("The request's body did not arrive in time.")]
    SlowBody,
    #[error("The certificate for this host name has not been issued yet.")]
    NoCertificate,
    #[error("The service has no ready task.")]
    NoTask,
    #[error("The service refused or closed the connection.")]
    TaskFailed,
    #[error("The service did not answer in time.")]
    SlowTask,
}

impl Refusal {
    pub const fn status(self) -> StatusCode {
        match self {
            Self::Host | Self::Path | Self::AmbiguousPath | Self::Framing => StatusCode::BAD_REQUEST,
            Self::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Address
            | Self::CrossOrigin
            | Self::Revoked
            | Self::AuthLoop
            | Self::UntrustedSubrequest => StatusCode::FORBIDDEN,
            Self::Password => StatusCode::UNAUTHORIZED,
            Self::Flood | Self::Rate { .. } | Self::FailedLogins { .. } | Self::TooManyLogins => {
                StatusCode::TOO_MANY_REQUESTS
            }
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Misdirected => StatusCode::MISDIRECTED_REQUEST,
            Self::SlowBody => StatusCode::REQUEST_TIMEOUT,
            Self::NoCertificate | Self::NoTask | Self::AuthUnavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::TaskFailed => StatusCode::BAD_GATEWAY,
            Self::SlowTask => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// The name in the access log, on which users rely. A server error has a cause instead.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Path | Self::AmbiguousPath => "path",
            Self::Framing => "framing",
            Self::HeadTooLarge => "head_size",
            Self::Flood => "flood",
            Self::NoRoute | Self::Misdirected => "no_route",
            Self::Address => "allow",
            Self::Rate { .. } => "rate_limit",
            Self::Password => "password",
            Self::FailedLogins { .. } | Self::TooManyLogins => "login_limit",
            Self::CrossOrigin => "cors",
            Self::Revoked => "revoked",
            Self::AuthLoop | Self::UntrustedSubrequest => "subrequest",
            Self::BodyTooLarge => "max_body",
            Self::SlowBody => "timeout",
            Self::AuthUnavailable
            | Self::NoCertificate
            | Self::NoTask
            | Self::TaskFailed
            | Self::SlowTask => "error",
        }
    }
}
