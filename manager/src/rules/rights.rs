//! Decides which changes a token below admin may make. See `docs/internals/access.md`.
//!
//! `access` asks about the transaction of each call, and `stacks` about each step of a token's rollout.
//! `fields` gives each setting its class, and `content` compares an object before and after the change.

pub(crate) mod credentials;
pub(crate) mod fields;
pub(crate) mod foreign;
mod host_access;
pub(crate) mod ownership;
pub(crate) mod policy_limits;
pub(crate) mod refusal;
pub(crate) mod uploads;
mod validity;

pub(crate) use fields::power_over_node;
pub(crate) use host_access::confine;
pub(crate) use refusal::{needs_role, outside_of_stack};
pub(crate) use validity::valid_token;
