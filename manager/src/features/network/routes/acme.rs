//! The account, the HTTP client and the errors that all requests to an ACME CA (RFC 8555) share.

pub(crate) mod account;
mod client;
mod error;

pub(super) use self::error::Error;
