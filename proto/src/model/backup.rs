//! Backups of volumes, and their targets. See `docs/internals/backups.md`.

mod retention;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, SystemTime};

pub use self::retention::Retention;
pub use self::schedule::{BackupSchedule, BackupScheduleSpec};
use super::{
    BackupId, BackupScheduleId, BackupTargetId, Meta, NodeId, OperationId, Sensitive, StackName, VolumeCopy,
    VolumeKind, VolumeName,
};
use crate::backup::Storage;
use crate::backup::verification::Verdict;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupTarget {
    pub id: BackupTargetId,
    pub meta: Meta,
    pub name: String,
    /// It stays a message, because only the crate `restic` reads it.
    pub storage: Storage,
    /// The name of the secret whose newest version holds the credentials.
    pub secret: Option<String>,
    pub recovery_key: Sensitive<String>,
    /// The swarm only restores from it.
    pub is_read_only: bool,
    pub prune_failure: Option<PruneFailure>,
    pub check: TargetCheck,
    /// The names of the repositories that get no more backups.
    pub damaged_repositories: BTreeSet<String>,
    /// The catalogs that backups have written since the last prune.
    pub new_catalogs: u32,
}

/// The results of the leader's checks of a target's storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetCheck {
    /// These count the requests for a check, and those that a check has followed.
    pub requested: u64,
    pub answered: u64,
    /// When all repositories were last examined.
    pub examined_at: Option<SystemTime>,
    /// Why the storage could not be checked.
    pub failure: Option<String>,
    /// The repository `swarm` is gone: the storage was emptied, or is not mounted.
    pub is_empty: bool,
    /// The damage to the repository `swarm`, if that repository exists.
    pub damage: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PruneFailure {
    pub reason: String,
    pub attempts: u32,
    pub retry_at: SystemTime,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupScope {
    #[default]
    Everything,
    Stack(StackName),
    /// The name of a service.
    Service(String),
    Volume(VolumeName),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub id: BackupId,
    pub meta: Meta,
    /// The name of the target.
    pub target: String,
    pub scope: BackupScope,
    pub origin: BackupOrigin,
    pub state: BackupState,
    pub started_at: SystemTime,
    pub parts: Vec<BackupPart>,
    /// A failure that concerns no single volume.
    pub error: Option<String>,
    pub verification: Option<Verification>,
    /// Describes the loss of the swarm's state. Only a backup without an `error` is known to have saved that state.
    pub state_loss: Option<String>,
    /// Why the backup is being removed.
    pub removal_reason: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupOrigin {
    Manual,
    Schedule(BackupScheduleId),
    /// The backup was in the target when that was added, and may belong to another swarm.
    Imported,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupState {
    Running,
    Finished,
    /// Some of its snapshots may be gone already.
    Removing,
}

/// A backup's state and result, in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupStatus {
    Running,
    Complete,
    Incomplete,
    Failed,
    /// The storage lacks some of what was saved, or all of it.
    Lost,
    Removing,
}

/// One volume in a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupPart {
    pub volume: VolumeName,
    /// The owner of the volume at the time of the backup.
    pub stack: Option<StackName>,
    pub kind: VolumeKind,
    /// Where the volume was at that time.
    pub place: Option<VolumeCopy>,
    /// The operation that saves its group. Parts with the same operation show the same instant.
    pub operation: Option<OperationId>,
    pub state: PartState,
    /// The number of the volume's repositories that were damaged before the one with this part.
    pub repository: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartState {
    Pending,
    Saved(BackupSnapshot),
    Failed(String),
    /// The backup need not have the volume, for this reason.
    LeftOut(String),
    /// The backup should have the volume, but no attempt could save it. So it is incomplete, but as good as any.
    Unsavable(String),
    /// The volume was saved, but the storage does not give it back.
    Lost(LostSnapshot),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostSnapshot {
    pub snapshot: BackupSnapshot,
    pub reason: String,
    /// Only a download shows this loss, and only a download shows that it is over.
    pub is_corrupt: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupSnapshot {
    /// restic's id.
    pub id: String,
    pub taken_at: SystemTime,
    pub size_bytes: u64,
    pub files: u64,
    /// The data that the repository lacked.
    pub added_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verification {
    pub at: SystemTime,
    pub verdict: Verdict,
    pub message: String,
}

/// The state of the operation that restores one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    pub backup: BackupId,
    pub node: NodeId,
    /// For each volume of the operation, its name in the backup.
    pub sources: BTreeMap<VolumeName, VolumeName>,
    /// The time for which the replaced data is kept.
    pub keep: Duration,
}

impl BackupTarget {
    /// The most targets of a swarm.
    pub const LIMIT: usize = 16;
}

impl VolumeName {
    /// The name under which backups know the data that one node has under this name or at this path.
    pub fn on_node(&self, node: &str) -> Self {
        format!("{self}@{node}").into()
    }

    /// Reverses [`on_node`](Self::on_node): returns the node's own name for the data, and the name of the node.
    pub fn split_node(&self) -> Option<(&str, &str)> {
        // The names of other host paths begin with their owner and a colon.
        self.as_str().rsplit_once('@').filter(|(name, _)| name.starts_with('/') || !name.contains(':'))
    }

    pub fn is_per_node(&self) -> bool {
        self.split_node().is_some()
    }

    /// The name by which containers mount the data.
    pub fn local_name(&self) -> &str {
        self.split_node().map_or(self.as_str(), |(name, _)| name)
    }
}

impl BackupId {
    /// The beginning that tables and messages show.
    pub fn short(&self) -> &str {
        self.as_str().get(..12).unwrap_or(self.as_str())
    }
}

impl Backup {
    /// The most backups of a swarm.
    pub const LIMIT: usize = 1 << 14;

    pub fn status(&self) -> BackupStatus {
        match self.state {
            BackupState::Running => BackupStatus::Running,
            BackupState::Removing => BackupStatus::Removing,
            BackupState::Finished if self.is_lost() => BackupStatus::Lost,
            BackupState::Finished if self.has_succeeded() && self.gaps().next().is_none() => {
                BackupStatus::Complete
            }
            BackupState::Finished if self.has_succeeded() || self.saved().next().is_some() => {
                BackupStatus::Incomplete
            }
            BackupState::Finished => BackupStatus::Failed,
        }
    }

    /// Returns whether the backup has all that could be saved.
    pub fn has_succeeded(&self) -> bool {
        self.state == BackupState::Finished && !self.is_lost() && self.failures().next().is_none()
    }

    /// Returns whether the backup has succeeded, and has not failed a verification.
    pub fn is_good(&self) -> bool {
        self.has_succeeded() && self.verdict() != Some(Verdict::Failed)
    }

    /// Returns whether the storage has lost any of the backup.
    pub fn is_lost(&self) -> bool {
        self.state_loss.is_some() || self.parts.iter().any(|part| matches!(part.state, PartState::Lost(_)))
    }

    /// The result of the last verification, which says nothing about a backup that is lost.
    pub fn verdict(&self) -> Option<Verdict> {
        let verdict = self.verification.as_ref()?.verdict;
        (verdict == Verdict::Failed || !self.is_lost()).then_some(verdict)
    }

    pub fn is_from(&self, schedule: &BackupScheduleId) -> bool {
        matches!(&self.origin, BackupOrigin::Schedule(id) if id == schedule)
    }

    pub fn saved(&self) -> impl Iterator<Item = (&BackupPart, &BackupSnapshot)> {
        self.parts.iter().filter_map(|part| match &part.state {
            PartState::Saved(snapshot) => Some((part, snapshot)),
            _ => None,
        })
    }

    pub fn snapshot(&self, volume: &VolumeName) -> Option<&BackupSnapshot> {
        self.saved().find(|(part, _)| part.volume == *volume).map(|(_, snapshot)| snapshot)
    }

    pub fn size_bytes(&self) -> u64 {
        self.saved().fold(0, |sum, (_, snapshot)| sum.saturating_add(snapshot.size_bytes))
    }

    /// Describes each failure.
    pub fn failures(&self) -> impl Iterator<Item = String> {
        let of_parts = self.parts.iter().filter_map(|part| match &part.state {
            PartState::Failed(reason) => Some(format!("volume {}: {reason}", part.volume)),
            _ => None,
        });
        of_parts.chain(self.error.clone())
    }

    /// Describes each volume that could not be saved, although nothing has failed.
    pub fn gaps(&self) -> impl Iterator<Item = String> {
        self.parts.iter().filter_map(BackupPart::gap)
    }

    /// Describes each thing that the storage has lost.
    pub fn losses(&self) -> impl Iterator<Item = String> {
        let of_parts = self.parts.iter().filter_map(|part| match &part.state {
            PartState::Lost(lost) => Some(format!("volume {}: {}", part.volume, lost.reason)),
            _ => None,
        });
        of_parts.chain(self.state_loss.clone())
    }
}

impl BackupPart {
    /// The snapshot that was saved, even if it is lost.
    pub const fn recorded_snapshot(&self) -> Option<&BackupSnapshot> {
        match &self.state {
            PartState::Saved(snapshot) | PartState::Lost(LostSnapshot { snapshot, .. }) => Some(snapshot),
            PartState::Pending | PartState::Failed(_) | PartState::LeftOut(_) | PartState::Unsavable(_) => {
                None
            }
        }
    }

    pub fn gap(&self) -> Option<String> {
        let PartState::Unsavable(reason) = &self.state else { return None };
        Some(format!("{} cannot be saved: {reason}", self.volume))
    }

    /// A warning for the user if the volume is left out.
    pub fn omission(&self) -> Option<String> {
        let PartState::LeftOut(reason) = &self.state else { return None };
        Some(format!("{} is left out: {reason}", self.volume))
    }
}

impl Verdict {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unchecked => "unchecked",
            Self::Passed => "passed",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for BackupScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everything => f.write_str("everything"),
            Self::Stack(name) => write!(f, "stack {name}"),
            Self::Service(name) => write!(f, "service {name}"),
            Self::Volume(name) => write!(f, "volume {name}"),
        }
    }
}

impl fmt::Display for BackupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Incomplete => "incomplete",
            Self::Failed => "failed",
            Self::Lost => "lost",
            Self::Removing => "removing",
        })
    }
}
