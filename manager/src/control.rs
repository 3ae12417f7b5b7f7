//! Runs tasks: the leader's control loops, which [`leader`] starts with a term, and the `dispatcher` on every manager.
//!
//! The [`orchestrator`] creates a task, the [`allocator`] gives it addresses, and the [`scheduler`] chooses its node. The
//! `dispatcher` sends it there and records its states, and the [`reaper`] removes it. `task_log` says why. A loop that serves one feature, such
//! as stacks or backups, lives with that feature.
//!
//! Invariant: only the code that starts a loop imports it. Loops meet in the store, and share [`crate::rules`].

pub mod allocator;
pub(crate) mod autoscaler;
pub(crate) mod dispatcher;
pub mod keymanager;
pub mod leader;
pub mod orchestrator;
pub mod reaper;
pub mod rolemanager;
pub mod scheduler;
mod secret_reaper;
mod task_log;
mod timekeeper;
