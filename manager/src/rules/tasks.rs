//! The rules of the task model, which the control loops, the API and monitoring share. See
//! `docs/internals/task-model.md`.
//!
//! A service has [`slot`]s, and each slot is filled by one task after another. `global` says which nodes have
//! a slot. `restart`, `dependencies` and `at_most_one` say when a slot's next task may start. `stranded` says
//! which task outlasts the loss of its node, and `slot_addresses` which addresses the next one inherits.
//!
//! `update_state` and `job` read how far an update or a run has come. From all this, [`convergence`] judges
//! whether a change has succeeded, and [`wait_reason`] explains what a task waits for.
//!
//! Nothing here does I/O or keeps state. The control loops turn the answers into actions.

pub(crate) mod allocation;
pub(crate) mod at_most_one;
pub mod convergence;
pub mod count;
pub(crate) mod cron;
pub(crate) mod dependencies;
pub(crate) mod future_task;
pub(crate) mod global;
pub(crate) mod job;
pub(crate) mod orphaned_task;
pub(crate) mod pending_task;
pub(crate) mod restart;
pub mod slot;
pub(crate) mod slot_addresses;
pub(crate) mod status;
pub(crate) mod stranded;
pub(crate) mod update_state;
pub(crate) mod wait_phrase;
pub mod wait_reason;
