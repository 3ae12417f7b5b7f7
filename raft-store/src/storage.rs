//! The files of a manager: the log, the hard state and the snapshots, all encrypted with the data key.

pub(crate) mod disk;
pub(crate) mod disk_error_signal;
pub(crate) mod hard_state;
pub(crate) mod key;
pub(crate) mod log;
pub(crate) mod snapshot;
