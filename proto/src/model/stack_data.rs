//! The protection of a stack's data: its settings, and its checkpoints. See `docs/internals/stacks.md`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::{BackupScheduleSpec, CopyId, OperationId, StandbyPolicy, VolumeSettings};

/// A project's settings for its data. Volumes are named as in the mounts, so a name may have placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageSpec {
    pub volumes: BTreeMap<String, VolumeSettings>,
    /// For each volume of the stack that has no policy of its own.
    pub stack_standby: Option<StandbyPolicy>,
    pub stack_backup: Option<BackupScheduleSpec>,
    pub volume_backups: BTreeMap<String, BackupScheduleSpec>,
    /// Each deploy begins with a checkpoint.
    pub takes_checkpoints: bool,
    /// The time for which a checkpoint is kept. `None`: as long as the volumes keep replaced data.
    pub checkpoint_keep: Option<Duration>,
}

impl StorageSpec {
    /// Returns whether it has a setting that 0.5 does not know.
    pub fn needs_safe_data(&self) -> bool {
        self.stack_standby.is_some() || self.volumes.values().any(|settings| settings.is_excluded.is_some())
    }
}

/// The data of a stack, as one revision has left it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// One for each group of volumes.
    pub copies: Vec<CopyId>,
    pub taken_at: SystemTime,
    pub expires_at: SystemTime,
}

/// The work on volumes that a rollout does before any service changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataStep {
    pub kind: DataStepKind,
    /// The revision to which the checkpoint belongs.
    pub revision: u64,
    pub operations: Vec<OperationId>,
    pub failure: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataStepKind {
    Checkpoint,
    Revert,
    /// A revert of which some groups have gone back, and others have failed to.
    PartialRevert,
}
