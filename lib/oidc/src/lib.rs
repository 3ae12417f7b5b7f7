//! Finds out from an OpenID Connect provider who a person is. See `docs/internals/oidc.md`.
//!
//! [`Provider::begin`] and [`Provider::finish`] are the two halves of an authorization code flow. Only a
//! [`Verifier`] connects them, so they may run on different machines. The caller decides what the person may do.

mod claims;
mod error;
#[cfg(feature = "fake")]
pub mod fake;
mod provider;
#[cfg(test)]
mod tests;
mod transport;
mod verifier;

pub use claims::{ClaimNames, Identity};
pub use error::Error;
pub use provider::{Provider, Registration};
pub use transport::is_secure;
pub use verifier::Verifier;
