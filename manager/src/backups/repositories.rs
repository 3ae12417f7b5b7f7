//! Opens the repositories of a target, on this manager or for a node.
//!
//! Invariant: the recovery key never leaves the managers.

use std::sync::Arc;

use lock_map::{KeyGuard, KeyedLocks};
use proto::backup::{self as wire, ResticCommand, restic_command};
use proto::copy::command;
use proto::model::BackupTarget;
use raft_store::Tables;
use restic::{RecoveryKey, Repository, Storage};

use super::credentials;
use crate::error::Error;
use crate::volumes::operations::failure::Failure;

pub struct Access {
    settings: wire::Storage,
    storage: Storage,
    key: RecoveryKey,
}

/// Lets the leader run one job at a time on each repository.
#[derive(Clone, Default)]
pub struct Locks(Arc<KeyedLocks>);

impl Access {
    pub fn of(view: &Tables, target: &BackupTarget) -> Result<Self, Error> {
        let storage = credentials::storage(view, target)?;
        Ok(Self { settings: target.storage.clone(), storage, key: target.recovery_key.expose().parse()? })
    }

    pub fn open(&self, name: &str) -> Repository {
        Repository::open(self.storage.clone(), &self.key, name)
    }

    /// Tells a node where the repositories are, without any secret.
    pub(super) fn locate(&self) -> wire::Repository {
        wire::Repository {
            storage: Some(self.settings.clone()),
            folder: self.key.folder(),
            ..wire::Repository::default()
        }
    }

    /// A command that lets a node open this one repository.
    pub fn command(&self, name: &str, kind: restic_command::Kind) -> command::Kind {
        let repository = wire::Repository {
            name: name.into(),
            credentials: self.storage.expose_credentials().into(),
            password: self.key.password(name),
            ..self.locate()
        };
        command::Kind::Restic(ResticCommand { repository: Some(repository), kind: Some(kind) })
    }
}

impl Locks {
    pub async fn lock(&self, target: &str, repository: &str) -> KeyGuard {
        self.0.lock(&format!("{target}/{repository}")).await
    }
}

impl From<restic::Error> for Failure {
    fn from(error: restic::Error) -> Self {
        if error.is_transient() {
            Self::Transient(error.to_string())
        } else {
            Self::Permanent(error.to_string())
        }
    }
}

impl From<restic::Error> for Error {
    fn from(error: restic::Error) -> Self {
        Self::Precondition(error.to_string())
    }
}
