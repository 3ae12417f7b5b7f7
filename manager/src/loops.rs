//! The leader's control loops. Each plans actions from a view of the store, and [`reconcile`] commits them.
//! [`leader`] starts the loops with a term, and stops them when it ends.
//!
//! A task passes four loops: the [`orchestrator`] creates it, the [`allocator`] gives it addresses, the
//! [`scheduler`] chooses its node, and the [`reaper`] removes it. A loop that serves one feature, such as
//! stacks or volumes, lives with that feature.
//!
//! Invariant: only the code that starts a loop imports it. Loops meet in the store, and share their rules
//! through [`crate::tasks`] and [`crate::objects`].

pub mod allocator;
pub(crate) mod autoscaler;
pub mod keymanager;
pub mod leader;
pub(crate) mod operation;
pub mod orchestrator;
pub mod reaper;
pub mod reconcile;
pub mod rolemanager;
pub mod scheduler;
mod secret_reaper;
mod timekeeper;
