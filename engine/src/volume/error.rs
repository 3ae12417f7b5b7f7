//! Errors of volumes. No message has the value of an option, which may be a password.

use std::io;
use std::path::PathBuf;

use proto::with_causes;

use crate::Owner;
use crate::plugin;
use crate::services::Unanswered;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("get {name}: no such volume")]
    NotFound { name: String },
    #[error(
        "invalid volume name {name:?}: up to 255 of the characters [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed; for a directory \
         of the host, use an absolute path"
    )]
    Name { name: String },
    #[error("volume plugin {driver:?} not found in {searched}: start the plugin, or use \"local\"")]
    Driver { driver: String, searched: String },
    #[error("invalid volume option {option:?}: {reason}")]
    Option { option: String, reason: &'static str },
    #[error(
        "volume {name} already exists with other options ({option:?} differs): choose another name, or delete \
         it with its data by \"swarmctl volume rm --discard {name}\" on this node"
    )]
    OtherOptions { name: String, option: String },
    #[error(
        "volume {name} already exists with the driver {driver:?}, not {wanted:?}: choose another name, or \
         delete it with its data by \"swarmctl volume rm --discard {name}\" on this node"
    )]
    OtherDriver { name: String, driver: String, wanted: String },
    #[error("remove {name}: volume is in use - [{}]{}", containers.join(", "), hint_about_tasks(containers))]
    InUse { name: String, containers: Vec<String> },
    #[error(
        "remove {name}: volume is in use by service {service}, whose spec or previous spec names it; to delete its data \
         anyway, run \"swarmctl volume rm --discard {name}\""
    )]
    Needed { name: String, service: String },
    #[error(
        "remove {name}: volume is in use by a standby or a volume operation; to delete its data anyway, run \
         \"swarmctl volume rm --discard {name}\""
    )]
    Copied { name: String },
    #[error(
        "remove {name}: volume may be in use: {reason}; try again, or delete its data anyway with \"swarmctl volume rm \
         --discard {name}\""
    )]
    MayBeNeeded { name: String, reason: Unanswered },
    #[error(
        "volume {name} has disappeared from this node: restore it as {}, or run \"swarmctl volume release {name}\" to \
         start with an empty one", path.display()
    )]
    Lost { name: String, path: PathBuf },
    #[error("remove {name}: a file system is mounted on {}: unmount it first", path.display())]
    Mounted { name: String, path: PathBuf },
    #[error("cannot mount volume {name} from {device}")]
    Mount { name: String, device: String, source: io::Error },
    #[error("volume {name}")]
    Plugin { name: String, source: plugin::Error },
    #[error("the call to a volume plugin was interrupted, since swarmd is stopping")]
    Interrupted,
    #[error("cannot {action} {}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl Error {
    pub(super) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }

    pub(super) fn plugin(name: &str) -> impl FnOnce(plugin::Error) -> Self {
        move |error| match error {
            plugin::Error::NotFound { name: driver, searched } => Self::Driver { driver, searched },
            source => Self::Plugin { name: name.to_owned(), source },
        }
    }
}

impl From<Error> for crate::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Io { action, path, source } => Self::io(action, path)(source),
            error => Self::Volume { reason: with_causes(&error) },
        }
    }
}

/// A removed service is in no list any more, while its tasks are still stopping.
fn hint_about_tasks(containers: &[String]) -> &'static str {
    if containers.iter().all(|id| Owner::SwarmTask.has(id)) {
        "; a task keeps it until it has stopped, even after the removal of its service"
    } else {
        ""
    }
}
