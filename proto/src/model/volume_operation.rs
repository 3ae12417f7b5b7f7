//! Long work on a group of volumes, which the leader carries out. See `docs/internals/volume-copies.md#operations`.

use std::fmt;
use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use super::{BackupId, CopyId, Meta, NodeId, OperationId, Restore, StackName, Verify, VolumeName};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeOperation {
    pub id: OperationId,
    pub meta: Meta,
    /// `None` unless one stack has all volumes and their services.
    pub stack: Option<StackName>,
    pub volumes: Vec<VolumeName>,
    pub kind: OperationKind,
    pub state: OperationState,
    /// The number of attempts that have failed.
    pub failures: u32,
    /// The cause of the last failure, or of the cancellation.
    pub error: String,
    pub retry_at: Option<SystemTime>,
    /// The result, for people.
    pub outcome: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationKind {
    Move(Move),
    Revert(Revert),
    /// Saves one group of this backup.
    Backup(BackupId),
    Restore(Restore),
    Verify(Verify),
    /// Makes a standby current without the help of the node that has the data.
    Promotion(CopyId),
    /// Refreshes a standby whose tasks must stop for that.
    Refresh(CopyId),
    Checkpoint {
        keep: Duration,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub from: NodeId,
    /// `None` in a drain, which takes any node.
    pub to: Option<NodeId>,
    /// The time for which the old data is kept.
    pub keep: Duration,
    /// 0: no limit.
    pub bytes_per_second: u64,
}

/// Makes a duplicate of a side copy current, or a point of its history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revert {
    pub copy: CopyId,
    /// `None`: the latest state of the copy.
    pub point: Option<NonZeroU64>,
    /// The time for which the present data is kept.
    pub keep: Duration,
    /// The copy itself becomes live. A manager that drops this field only asks for more room.
    pub consume: bool,
    /// The volume that has the copy, if the operation's volume is a new one.
    pub source: Option<VolumeName>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationState {
    /// It waits for its turn, or for its next attempt.
    Queued,
    Running,
    /// The current data may have been swapped, so the operation keeps its hold and cannot be cancelled.
    Switching,
    /// The new copy is current, and the services are starting.
    Switched,
    Done,
    Failed,
    Cancelled,
}

impl VolumeOperation {
    /// The side copy that this operation reads.
    pub const fn source_copy(&self) -> Option<&CopyId> {
        match &self.kind {
            OperationKind::Revert(revert) => Some(&revert.copy),
            _ => None,
        }
    }

    /// The volume besides its own whose side copy this operation reads.
    pub const fn source_volume(&self) -> Option<&VolumeName> {
        match &self.kind {
            OperationKind::Revert(revert) => revert.source.as_ref(),
            _ => None,
        }
    }

    /// The node that this operation empties as a part of a drain.
    pub const fn drained_node(&self) -> Option<&NodeId> {
        match &self.kind {
            OperationKind::Move(Move { from, to: None, .. }) => Some(from),
            _ => None,
        }
    }
}

impl OperationKind {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Move(_) => "move",
            Self::Revert(_) => "revert",
            Self::Backup(_) => "backup",
            Self::Restore(_) => "restore",
            Self::Verify(_) => "verification",
            Self::Promotion(_) => "promotion",
            Self::Refresh(_) => "refresh",
            Self::Checkpoint { .. } => "checkpoint",
        }
    }
}

impl OperationState {
    /// Returns whether the operation has its volumes to itself.
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Switching | Self::Switched)
    }

    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Failed | Self::Cancelled)
    }
}

impl fmt::Display for OperationState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Switching => "switching",
            Self::Switched => "switched",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        })
    }
}
