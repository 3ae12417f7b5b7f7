//! The errors of an attempt at an order or a revocation. The message is stored, and `route ls` shows it.

use std::time::{Duration, SystemTime};

use instant_acme::Problem;
use proto::model::CertificateFailure;
use proto::printable::abridged_to;
use tower::BoxError;

use crate::features::network::routes::retry::{self, FailureKind};
use crate::infra::operation::SaveError;
use crate::rules::routes::settings::SettingsStamp;

/// A reason may quote the CA.
const MAX_REASON_BYTES: usize = 500;

#[derive(Debug, thiserror::Error)]
pub(in crate::features::network::routes) enum Error {
    #[error("cannot reach the CA: {}", proto::root_cause(.0.as_ref()))]
    Unreachable(#[source] BoxError),
    #[error("the CA has failed: {detail}")]
    ServerFailed { detail: String },
    #[error("the CA asks to wait: {detail}")]
    RateLimited { detail: String, retry_after: Duration },
    #[error("the CA has not finished the order yet")]
    Unfinished,
    /// The CA has failed to validate the name, but keeps the order open.
    #[error("the CA cannot validate the name yet: {}", summary(.0))]
    NotValidated(#[source] Box<Problem>),
    #[error("the CA says: {}", summary(.0))]
    Problem(#[source] Box<Problem>),
    #[error("the CA's answer is not valid ACME: {0}")]
    Protocol(#[source] Box<instant_acme::Error>),
    #[error("the CA offers no HTTP-01 challenge")]
    NoHttpChallenge,
    #[error(
        "the CA requires an external account: run \"swarmctl swarm update --acme-eab kid=ID,secret=SECRET\""
    )]
    BindingRequired,
    #[error("the swarm has no account at this CA")]
    NoAccount,
    /// A secret that the settings name cannot be read.
    #[error(transparent)]
    Secret(#[from] crate::error::Error),
    #[error(transparent)]
    Lego(#[from] lego::Error),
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

    /// Returns whether the CA has answered with this type of problem (RFC 8555, section 6.7).
    pub fn is_problem(&self, name: &str) -> bool {
        let Self::Problem(problem) = self else { return false };
        problem.r#type.as_ref().is_some_and(|urn| urn.rsplit(':').next() == Some(name))
    }

    /// Stores the reason and the backoff. The stamp is from the attempt's start, because settings
    /// that have changed since then have not been tried.
    pub fn record(&self, failure: &mut CertificateFailure, settings: SettingsStamp, now: SystemTime) {
        failure.retry_at = Some(now + retry::count(failure, self.kind()));
        failure.reason = abridged_to(&self.to_string(), MAX_REASON_BYTES).into();
        failure.settings_stamp = match self.kind() {
            FailureKind::RateLimit { .. } => settings.account_hash,
            FailureKind::Refusal | FailureKind::Outage => settings.cluster_version,
        };
    }

    pub fn kind(&self) -> FailureKind {
        match self {
            Self::RateLimited { retry_after, .. } => FailureKind::RateLimit { retry_after: *retry_after },
            Self::Unreachable(_)
            | Self::ServerFailed { .. }
            | Self::Unfinished
            | Self::NotValidated(_)
            | Self::Store(_) => FailureKind::Outage,
            Self::Lego(
                lego::Error::NotInstalled | lego::Error::UnknownProvider(_) | lego::Error::CannotWait,
            ) => FailureKind::Outage,
            // A CA may refuse any nonce, and expects the request again (RFC 8555, section 6.5).
            Self::Problem(_) if self.is_problem("badNonce") => FailureKind::Outage,
            Self::Problem(_)
            | Self::Protocol(_)
            | Self::NoHttpChallenge
            | Self::BindingRequired
            | Self::NoAccount
            | Self::Secret(_)
            | Self::Lego(_)
            | Self::Rejected(_)
            | Self::AlreadyDue
            | Self::Crypto(_) => FailureKind::Refusal,
        }
    }
}

fn summary(problem: &Problem) -> &str {
    problem.detail.as_deref().or(problem.r#type.as_deref()).unwrap_or_default()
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
