//! Deploys the commits of Git repositories, and the newer images of registries. See `docs/internals/delivery.md`.
//!
//! ```text
//! timer, webhook   ask for a check
//! checks           looks for a new commit, and writes a request
//! syncs            carries a request out in its `turn`, in a `job`, whose deploy passes `ticket`
//! results          records how the rollout has ended
//! commit_status    tells the forge
//! ```
//!
//! `service` has the commands for sources, and `images` all about newer images.
//!
//! Invariant: as long as nothing changes outside the swarm, nothing is written to the store.

pub(crate) mod checks;
mod cleartext;
pub(crate) mod commit_status;
pub(crate) mod images;
pub(crate) mod job;
mod known_commit;
mod repository;
pub(crate) mod results;
pub(crate) mod service;
mod settings;
mod sources;
pub(crate) mod syncs;
pub(crate) mod ticket;
pub(crate) mod timer;
mod transcript;
mod turn;
pub(crate) mod webhook;
mod wording;
