//! Opens the repositories of a target, on this manager or for a node.
//!
//! Invariant: the recovery key never leaves the managers.

use std::collections::HashMap;
use std::sync::Arc;

use lock_map::{KeyGuard, KeyedLocks};
use parking_lot::Mutex;
use proto::backup::{self as wire, ResticCommand, restic_command};
use proto::copy::command;
use proto::model::{BackupPart, BackupTarget, BackupTargetId, VolumeName};
use raft_store::Tables;
use restic::{Location, RecoveryKey, Repository, SWARM_REPOSITORY, Storage};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::Error;
use crate::features::copies::operations::failure::Failure;
use crate::rules::backup_credentials;

/// Each job has an SSH connection, and hosted storage often allows ten. The job on `swarm` may have two.
const MAX_SFTP_JOBS: usize = 8;
/// Each derives a key, which takes a core and 60 MiB.
const MAX_LEADER_JOBS: usize = 4;

/// One of a target's repositories.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RepositoryId {
    Swarm,
    /// It has the number of the volume's repositories that were damaged before this one.
    Volume(VolumeName, u32),
}

pub struct Access {
    settings: wire::Storage,
    storage: Storage,
    key: RecoveryKey,
}

/// Lets the leader run one job at a time on each repository, and a limited number on each target.
#[derive(Clone, Default)]
pub struct Locks {
    repositories: Arc<KeyedLocks>,
    limits: Arc<Mutex<HashMap<BackupTargetId, Limits>>>,
}

#[derive(Clone)]
struct Limits {
    connections: Arc<Semaphore>,
    on_leader: Arc<Semaphore>,
}

/// The right to run a job. Its parts are taken in this order, so that no two jobs wait for each other.
pub struct Permit {
    _repository: Option<KeyGuard>,
    _connection: Option<OwnedSemaphorePermit>,
    _on_leader: Option<OwnedSemaphorePermit>,
}

impl RepositoryId {
    pub fn of(part: &BackupPart) -> Self {
        Self::Volume(part.volume.clone(), part.repository)
    }

    /// The repository to which the volume is saved.
    pub fn current(target: &BackupTarget, volume: &VolumeName) -> Self {
        let mut damaged = 0;
        while target.damaged_repositories.contains(&restic::successor_repository(volume.as_str(), damaged)) {
            damaged += 1;
        }
        Self::Volume(volume.clone(), damaged)
    }

    /// The value for [`BackupPart::repository`].
    pub const fn number(&self) -> u32 {
        match self {
            Self::Swarm => 0,
            Self::Volume(_, damaged) => *damaged,
        }
    }

    pub fn holds(&self, part: &BackupPart) -> bool {
        matches!(self, Self::Volume(volume, damaged) if *volume == part.volume && *damaged == part.repository)
    }

    pub fn name(&self) -> String {
        match self {
            Self::Swarm => SWARM_REPOSITORY.into(),
            Self::Volume(volume, damaged) => restic::successor_repository(volume.as_str(), *damaged),
        }
    }
}

impl Access {
    pub fn of(view: &Tables, target: &BackupTarget) -> Result<Self, Error> {
        let storage = backup_credentials::storage(view, target)?;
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
    pub async fn lock(&self, target: &BackupTarget, repository: &str) -> Permit {
        let lock = self.repositories.lock(&format!("{}/{repository}", target.name)).await;
        Permit { _repository: Some(lock), _connection: self.connect(target).await, _on_leader: None }
    }

    /// Like [`lock`](Self::lock), for one of the many jobs that the leader runs itself.
    pub(super) async fn lock_on_leader(&self, target: &BackupTarget, repository: &str) -> Permit {
        let permit = self.lock(target, repository).await;
        Permit { _on_leader: self.limits(target).on_leader.acquire_owned().await.ok(), ..permit }
    }

    /// Like [`lock_on_leader`](Self::lock_on_leader), for a job that may run beside others on its repository.
    pub(super) async fn admit_on_leader(&self, target: &BackupTarget) -> Permit {
        let connection = self.connect(target).await;
        let on_leader = self.limits(target).on_leader.acquire_owned().await.ok();
        Permit { _repository: None, _connection: connection, _on_leader: on_leader }
    }

    async fn connect(&self, target: &BackupTarget) -> Option<OwnedSemaphorePermit> {
        let Ok(Location::Sftp { .. }) = target.storage.url.parse() else { return None };
        self.limits(target).connections.acquire_owned().await.ok()
    }

    fn limits(&self, target: &BackupTarget) -> Limits {
        let new = || Limits {
            connections: Arc::new(Semaphore::new(MAX_SFTP_JOBS)),
            on_leader: Arc::new(Semaphore::new(MAX_LEADER_JOBS)),
        };
        self.limits.lock().entry(target.id.clone()).or_insert_with(new).clone()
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
