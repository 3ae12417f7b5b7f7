//! The leader's control loops. Each plans actions from a view of the store, and [`reconcile`](crate::loops::reconcile) commits them.
//!
//! A task passes three loops in this order: the [`orchestrator`] creates it, the [`allocator`] gives it addresses, and the
//! [`scheduler`] chooses its node. The loops never import each other: they meet in the store.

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
