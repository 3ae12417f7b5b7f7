//! Finds the services whose tag has moved, and updates them.
//!
//! `registries` asks for digests, `findings` keeps the answers in the stack, and `update` begins the rollout. `service`
//! does that for a client, and `poller` for the stacks that ask for it.

pub(crate) mod findings;
pub(crate) mod poller;
pub(crate) mod registries;
pub(crate) mod service;
mod update;
