//! Says where a task's data is. See `docs/internals/volumes.md`.
//!
//! ```text
//! affinity       the volumes that hold a task on a node; `slot_names` foresees those with a placeholder
//! project_files  the project's files that a service mounts
//! disks          the node that has a copy now
//! holds          the tasks that an operation keeps stopped, or on their node
//! losses         what has not come back after a recovery, and the tasks that wait for it
//! reports        what a task's status says about its data; `declarations` reads a service's spec
//! edit           the changes of a volume's record; `listing` describes the result
//! ```

pub mod affinity;
pub(crate) mod declarations;
pub(crate) mod disks;
pub mod edit;
pub(crate) mod holds;
pub(crate) mod listing;
pub(crate) mod losses;
pub(crate) mod project_files;
pub mod reports;
pub(crate) mod slot_names;
