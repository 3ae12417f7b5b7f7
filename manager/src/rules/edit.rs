//! Changes objects within a transaction, after checking them against the other objects.
//!
//! The API and the rollouts of stacks share these functions, so both obey the same rules.

pub(crate) mod data;
pub(crate) mod data_guard;
pub(crate) mod network;
pub(crate) mod policy;
pub(crate) mod route;
pub(crate) mod service;
pub(crate) mod task_policy;
