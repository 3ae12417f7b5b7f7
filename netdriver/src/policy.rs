//! The nftables tables that record flows and enforce network policy. See `docs/internals/policy.md`.
//!
//! `recorder`, `inbound` and `egress` are pure, and say what the tables contain. `transaction` writes that, and `flows` reads what
//! the kernel has counted.

pub mod contents;
pub mod egress;
pub mod flows;
pub mod inbound;
pub mod recorder;
pub mod transaction;
