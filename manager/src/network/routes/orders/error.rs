//! The errors of an attempt at an order. The message is stored, and `route ls` shows it.

use std::time::Duration;

use instant_acme::Problem;
use tower::BoxError;

use crate::loops::operation::SaveError;
use crate::network::routes::retry::FailureKind;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot reach the CA: {}", proto::root_cause(.0.as_ref()))]
    Unreachable(#[source] BoxError),
    #[error("the CA has failed: {detail}")]
    ServerFailed { detail: String },
    #[error("the CA asks to wait: {detail}")]
    RateLimited { detail: String, retry_after: Duration },
    #[error("the CA has not finished the order yet")]
    Unfinished,
    #[error("the CA says: {}", summary(.0))]
    Problem(#[source] Box<Problem>),
    #[error("the CA's answer is not valid ACME: {0}")]
    Protocol(#[source] Box<instant_acme::Error>),
    #[error("the CA offers no HTTP-01 challenge")]
    NoHttpChallenge,
    /// The source is the error that has kept us from learning the reason.
    #[error("the CA has rejected the order")]
    Rejected(#[source] Option<BoxError>),
    #[error("the new certificate is already due for renewal: check the leader's clock")]
    AlreadyDue,
    /// A key or a certificate cannot be made or read.
    #[error(transparent)]
    Crypto(BoxError),
    #[error("cannot store the order: {0}")]
    Store(Box<SaveError>),
}

impl Error {
    pub fn unreachable(cause: impl Into<BoxError>) -> Self {
        Self::Unreachable(cause.into())
    }

    pub fn crypto(cause: impl Into<BoxError>) -> Self {
        Self::Crypto(cause.into())
    }

    pub fn kind(&self) -> FailureKind {
        match self {
            Self::RateLimited { retry_after, .. } => FailureKind::RateLimit { retry_after: *retry_after },
            Self::Unreachable(_) | Self::ServerFailed { .. } | Self::Unfinished | Self::Store(_) => {
                FailureKind::Outage
            }
            Self::Problem(problem) if is_bad_nonce(problem) => FailureKind::Outage,
            Self::Problem(_)
            | Self::Protocol(_)
            | Self::NoHttpChallenge
            | Self::Rejected(_)
            | Self::AlreadyDue
            | Self::Crypto(_) => FailureKind::Refusal,
        }
    }
}

fn summary(problem: &Problem) -> &str {
    problem.detail.as_deref().or(problem.r#type.as_deref()).unwrap_or_default()
}

/// A CA may refuse any nonce, and expects the request again (RFC 8555, section 6.5).
fn is_bad_nonce(problem: &Problem) -> bool {
    problem.r#type.as_ref().is_some_and(|kind| kind.ends_with(":badNonce"))
}

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Api(problem) => Self::Problem(Box::new(problem)),
            instant_acme::Error::Timeout(_) => Self::Unfinished,
            // The library passes on the errors of our HTTP client in a box.
            instant_acme::Error::Other(error) => match error.downcast::<Self>() {
                Ok(own) => *own,
                Err(other) => Self::Unreachable(other),
            },
            error => Self::Protocol(Box::new(error)),
        }
    }
}

impl From<SaveError> for Error {
    fn from(error: SaveError) -> Self {
        Self::Store(Box::new(error))
    }
}
