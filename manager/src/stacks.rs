//! Deploys, rolls back and removes stacks. See `docs/internals/stacks.md`.
//!
//! A request *begins* a rollout in one transaction. That writes a revision with its networks, secrets and configs, and tries
//! out the change of each service without keeping it. The leader's loop [`Rollouts`] then changes the services, each after its
//! dependencies, so that neither the client nor one leader has to stay.
//!
//! Invariant: a request for what the swarm already runs writes nothing.

mod begin;
mod compare;
mod history;
mod members;
mod obsolete;
mod resources;
mod rollouts;
mod service;
mod trial;
mod volume_group;

pub use begin::{Options, Outcome, deploy, remove, roll_back};
pub(crate) use compare::differences;
pub use rollouts::{Action, Rollouts, progress};
pub use volume_group::{FoundVolumes, place_found_volumes};
