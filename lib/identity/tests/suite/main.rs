//! Tests certificates over real connections: issuing, checking and refusing them.

#![allow(clippy::unwrap_used, reason = "tests")]

mod external;
mod handshake;
mod join;
mod signer;
mod support;
