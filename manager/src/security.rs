//! Decides who may do what, and records what they did.
//!
//! The `ca` gives nodes their identity, and `accounts` gives people their tokens. [`access`] checks each
//! call, `rights` checks the objects that the call changes, and `audit` records the outcome.

pub mod access;
pub(crate) mod accounts;
pub(crate) mod audit;
pub(crate) mod ca;
pub(crate) mod rights;
