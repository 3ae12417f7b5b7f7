//! The ways in which a sign-in fails. No message contains a code, a token or the client secret.

use std::iter::successors;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot reach the provider at {url}: {cause}")]
    Unreachable { url: String, cause: String },
    /// TLS has failed because of the provider's certificate.
    #[error("cannot reach the provider at {url}: {cause}")]
    Untrusted { url: String, cause: String },
    #[error("the provider's address {0} does not use HTTPS")]
    Insecure(String),
    #[error("cannot use the provider's metadata: {0}")]
    Metadata(String),
    #[error("the provider publishes no key for its ID tokens")]
    NoSigningKey,
    #[error("cannot use {what}: {cause}")]
    Unusable { what: &'static str, cause: String },
    #[error("the provider has refused the sign-in: {0}")]
    Refused(String),
    #[error("the provider does not accept the swarm's client id or secret: an admin must check them")]
    ClientRefused,
    #[error(
        "the provider has refused a scope ({0}): an admin must assign it to the swarm's client there, or run \
         \"swarmctl oidc set --scope profile,email\""
    )]
    ScopeRefused(String),
    #[error(
        "the provider has left out the groups of {0}, because there are too many: an admin must let it send only \
         the groups that are assigned to the application, or use app roles with \"swarmctl oidc set --groups-claim roles\""
    )]
    TooManyGroups(String),
    #[error("this sign-in has not begun in this tab: sign in again")]
    ForeignCallback,
    #[error("the provider's ID token is not valid: {0}")]
    InvalidToken(String),
    #[error("the provider has sent no usable claim {0:?} for the name: an admin must check the scopes")]
    NoName(String),
}

impl Error {
    pub(crate) fn unusable(what: &'static str, error: &dyn std::error::Error) -> Self {
        Self::Unusable { what, cause: root_cause(error) }
    }
}

/// The outer errors of the libraries say little more than "request failed".
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    match successors(error.source(), |cause| cause.source()).last() {
        Some(cause) => cause.to_string(),
        None => error.to_string(),
    }
}
