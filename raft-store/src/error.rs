//! The reasons why a store cannot be opened, or cannot continue.

use crate::storage::{disk, key, log, snapshot};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot use the data directory")]
    Disk(#[from] disk::Error),
    #[error(transparent)]
    Key(#[from] key::Error),
    #[error(transparent)]
    Log(#[from] log::Error),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
    /// A file of the only manager is damaged or missing.
    #[error("{damage}, and no other manager has a copy. {remedy}")]
    OnlyCopy { damage: String, remedy: String },
    #[error("{0}")]
    Raft(String),
}

impl Error {
    /// Returns whether the files need another seal than the given one.
    pub const fn is_sealed(&self) -> bool {
        matches!(self, Self::Key(key::Error::Sealed { .. }))
    }

    /// Returns whether this member lacks entries that it has acknowledged.
    pub(crate) const fn is_damage(&self) -> bool {
        match self {
            Self::Log(error) => error.is_damage(),
            Self::Snapshot(error) => {
                matches!(error, snapshot::Error::Damaged { .. } | snapshot::Error::Missing { .. })
            }
            _ => false,
        }
    }
}
