//! Deploys, rolls back and removes stacks. See `docs/internals/stacks.md`.
//!
//! A request *begins* a rollout in one transaction. That writes a revision with its networks, secrets and
//! configs, and tries out the change of each service without keeping it. The leader's loop [`Rollouts`] then
//! changes the services, each after its dependencies, so that neither the client nor one leader has to stay.
//!
//! Invariant: a request for what the swarm already runs writes nothing.

mod abort;
mod begin;
mod compare;
mod data_step;
mod default_policies;
mod drift;
mod edit;
mod environment;
mod fallback;
pub(crate) mod forecast;
mod hand_changes;
mod history;
mod image_edit;
mod interim;
mod kept_protections;
mod kind;
mod legacy;
mod lifecycle;
pub mod logs;
mod members;
mod moved_ports;
mod name_check;
mod obsolete;
mod on_behalf;
mod one_node;
mod one_off;
mod one_off_reaper;
mod preflight;
pub mod queue;
mod removal;
mod replaced_data;
mod replica_count;
mod reservations;
mod resources;
mod revision;
mod rollout_progress;
mod rollouts;
mod scratch;
mod service;
pub(crate) mod service_progress;
mod steps;
mod storage;
mod switches;
mod trial;
mod volume_labels;
pub mod volumes;

pub use begin::{Options, Outcome, deploy, roll_back, roll_back_automatically, roll_back_with_data};
pub(crate) use compare::differences;
pub(crate) use data_step::check_data_is_settled;
pub(crate) use data_step::revert::checkpoint_copies;
pub(crate) use drift::{deployed_commit, differences_from_git, forget_scaling, runs_last_commit};
pub use environment::set_environment;
pub(crate) use forecast::{begun_rollout, forecast};
pub(crate) use history::{set_author, set_commit};
pub(crate) use image_edit::{ImageChange, set_images};
pub use lifecycle::{restart, start, stop};
pub use name_check::{check_directory, check_name};
pub use one_off::{create_one_off, create_undeployed_one_off, renew_one_off};
pub use one_off_reaper::OneOffReaper;
pub(crate) use removal::after_removal;
pub use removal::remove;
pub(crate) use reservations::check_may_start;
pub use revision::read_revision;
pub use rollout_progress::progress;
pub use rollouts::{Action, Rollouts};
pub use service_progress::service_progress;
pub use volumes::Premises;
