//! Runs restic, which owns the format of backups. See `docs/internals/backups.md`.
//!
//! A [`Storage`] is a location with its credentials. A [`RecoveryKey`] names a folder there, and yields the password of
//! each [`Repository`] in it. Dropping the future of a call ends its restic.
//!
//! Invariant: no secret appears in an argument, in an error or on a node's disk.

mod complaints;
mod credentials;
mod error;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
#[cfg(target_os = "linux")]
mod holes;
mod host_keys;
mod key;
mod location;
mod messages;
mod private_file;
mod process;
mod repository;
#[cfg(debug_assertions)]
pub mod stand_in;
mod storage;
mod version;

pub use error::{Error, ErrorKind, Invalid};
pub use key::{
    CATALOG_FILE, CATALOG_TAG_PREFIX, RecoveryKey, STATE_FILE, STATE_TAG, SWARM_REPOSITORY, backup_tag,
    successor_repository, volume_repository,
};
pub use location::Location;
pub use messages::{OnProgress, Progress, Snapshot, Summary, order_tag};
pub use repository::Repository;
pub use storage::{Settings, Storage};
pub use version::Version;
