//! Upgrades the swarm's nodes to another release. See `docs/internals/upgrades.md`.
//!
//! `service` answers the admin, and stores a `plan` if `trust` accepts the release. On the leader, `executor` then
//! has the packages copied (`staging`), and switches the nodes in the `order` that keeps the quorum.
//!
//! Invariant: at most one node switches at a time, and only after all have verified their packages.

mod executor;
mod link;
mod order;
mod plan;
mod service;
mod staging;
#[cfg(test)]
mod tests;
mod trust;

pub use executor::run;
pub use link::Link;
pub use service::Upgrades;
