//! What all requests to an ACME CA (RFC 8555) share: the account, the HTTP client and the errors.

pub(super) mod account;
mod client;
mod error;

pub(super) use self::error::Error;
