//! Decides which changes a token below admin may make. See `docs/internals/access.md`.
//!
//! `access` asks about the transaction of each call, and `stacks` about each step of a token's rollout.
//! `fields` gives each setting its class, and `content` compares an object before and after the change.

mod backups;
mod content;
mod credentials;
mod fields;
mod foreign;
mod host_access;
mod ownership;
pub(crate) mod policy_limits;
mod refusal;
pub(crate) mod uploads;
mod volume_settings;

pub(crate) use content::Check;
pub(crate) use fields::power_over_node;
pub(crate) use host_access::confine;
pub(crate) use refusal::{needs_role, outside_of_stack};
pub(crate) use volume_settings::check_inherited_hooks;
