//! The reasons why the local database cannot be used.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// It rises with a change that an earlier daemon would misread.
pub(super) const FORMAT_VERSION: u32 = 1;

#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: Arc<io::Error>,
    },
    #[error("cannot read or write the local database tasks.db")]
    Database(#[source] Arc<redb::Error>),
    #[error("record {key:?} of the local database tasks.db is damaged: {reason}")]
    Damaged { key: String, reason: String },
    #[error("a page of the local database tasks.db is damaged: {reason}")]
    InvalidPage { reason: String },
    #[error(
        "the local database tasks.db has format {format}, but this swarmd reads only up to format {FORMAT_VERSION}: install \
         the newer swarmd that has written it"
    )]
    NewerFormat { format: u32 },
    #[error("the local database is closed, since this node is stopping")]
    Closed,
}

impl<E: Into<redb::Error>> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Database(Arc::new(error.into()))
    }
}
