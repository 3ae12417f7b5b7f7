//! The nftables tables that record flows and enforce network policy. See `docs/internals/policy.md`.
//!
//! - `inbound`, `egress` and `barriers` define the tables. Each is a [`table::PolicyTable`], built from
//!   `rules` and the chains of the `recorder`. The folder `golden/` shows them as `nft` reads them.
//! - `plan` compares a table with what the kernel holds, and `transaction` applies the difference.
//! - `flows` reads what the tables have counted.
//!
//! Only `transaction` and `flows` talk to the kernel. `ensure::policy` decides when a table is needed.

pub mod barriers;
pub mod egress;
pub mod flows;
#[cfg(test)]
mod golden;
pub mod inbound;
mod plan;
pub mod recorder;
mod rules;
pub mod table;
pub mod transaction;
