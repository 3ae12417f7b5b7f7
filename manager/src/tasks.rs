//! The rules of the task model, which the control loops, the API and monitoring share. See
//! `docs/internals/task-model.md`.
//!
//! A service has [`slot`]s, and each slot is filled by one task after another. `global` says which nodes have
//! a slot. `restart`, `dependencies` and `at_most_one` say when a slot's next task may start.
//!
//! Nothing here does I/O or keeps state. The control loops turn the answers into actions.

pub(crate) mod at_most_one;
pub(crate) mod dependencies;
pub(crate) mod global;
pub(crate) mod restart;
pub mod slot;
pub(crate) mod status;
pub(crate) mod update_state;
pub(crate) mod wait_phrase;
