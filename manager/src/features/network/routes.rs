//! HTTPS routes: checks them against the rest of the swarm, and gets their certificates.
//!
//! `certificates` decides what each host name needs, and `renewals` records what users ask for. `orders`,
//! `renewal_info` and `revocations` talk to the CA. They all meet in the store.
//! `status` explains the result to users. See `docs/internals/routes.md`.

mod acme;
mod certificates;
mod clocks;
#[cfg(test)]
mod fixtures;
pub(crate) mod internal_ca;
pub(crate) mod orders;
pub(crate) mod renewal_info;
pub(crate) mod renewals;
mod retirement;
mod retry;
pub(crate) mod revocations;
pub(crate) mod status;

pub(crate) use self::certificates::Certificates;
