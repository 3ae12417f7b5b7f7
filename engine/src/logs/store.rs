//! The saved output of all containers of this machine, whoever owns them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{LogQuery, LogStream};
use crate::Error;

/// The file with the attributes of a container's lines. It is beside the output, which outlives the container.
pub(crate) const ATTRIBUTES: &str = "attributes.json";

#[derive(Clone)]
pub struct Logs {
    /// Contains a directory for each container.
    containers: PathBuf,
    /// Maps a container's directory to a path that exists as long as the container does.
    marker: fn(&Path) -> PathBuf,
}

impl Logs {
    pub(crate) fn new(containers: PathBuf, marker: fn(&Path) -> PathBuf) -> Self {
        Self { containers, marker }
    }

    /// The output exists until [`remove`](Self::remove), even after the container was removed. For an unknown id the
    /// stream ends at once.
    pub fn read(&self, id: &str, query: LogQuery) -> LogStream {
        let marker = (self.marker)(&self.containers.join(id));
        super::read(self.directory(id), query, move || marker.exists())
    }

    /// The labels and environment variables that the options of the log driver select.
    pub fn attributes(&self, id: &str) -> BTreeMap<String, String> {
        saved_attributes(&self.directory(id))
    }

    /// Deletes the output of a removed container. Succeeds if there is none.
    pub(crate) async fn remove(&self, id: &str) -> Result<(), Error> {
        failpoint::reached("container: remove output");
        let directory = self.containers.join(id);
        match tokio::fs::remove_dir_all(&directory).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Error::io("remove", directory)(error)),
            _ => Ok(()),
        }
    }

    pub(crate) fn directory(&self, id: &str) -> PathBuf {
        self.containers.join(id).join("log")
    }
}

/// The attributes of the lines in this directory.
pub fn saved_attributes(directory: &Path) -> BTreeMap<String, String> {
    let saved = std::fs::read(directory.join(ATTRIBUTES)).ok();
    saved.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}
