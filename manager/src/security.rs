//! Decides who may do what, and records what they did.
//!
//! The `ca` gives nodes their identity. `accounts` gives people their tokens, and `sign_in` their sessions
//! through OIDC. [`access`] checks each call, `rights` checks the objects that the call changes, and `audit`
//! records the outcome.

pub mod access;
pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod ca;
pub(crate) mod rights;
pub(crate) mod sign_in;
