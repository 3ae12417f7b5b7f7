//! The nftables tables that record flows and enforce network policy. See `docs/internals/policy.md`.
//!
//! `recorder`, `inbound`, `egress` and `barriers` are pure, and define the tables. `transaction` writes them, and `flows` reads
//! the kernel's counters.

pub mod barriers;
pub mod contents;
pub mod egress;
pub mod flows;
#[cfg(test)]
mod golden;
pub mod inbound;
pub mod recorder;
pub mod transaction;
