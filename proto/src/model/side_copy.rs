//! The copies of a volume that no task mounts. See `docs/internals/volume-copies.md`.

use std::fmt;
use std::time::{Duration, SystemTime};

use super::{CopyId, CopyOptions, Node, NodeId, VolumeCopy};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SideCopy {
    /// The volumes of a group share the id of the copies that were made together.
    pub id: CopyId,
    pub place: VolumeCopy,
    pub purpose: CopyPurpose,
    /// The last generation that the managers have recorded, or 0.
    pub generation: u64,
    /// The instant that the copy shows. It is unknown for the data of a node that was lost with its swarm.
    pub taken_at: Option<SystemTime>,
    pub expires_at: Option<SystemTime>,
    /// Set while the data may still be live on its node. The node then has to retire what it has activated
    /// before this epoch.
    pub retire_before: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyPurpose {
    /// A move or a restore fills it.
    Incoming,
    /// A backup reads it.
    Shadow,
    Checkpoint,
    Standby,
    /// It was a standby, and stays until its history has expired.
    History,
    /// It was current until a move, a restore or a revert.
    Replaced,
    /// It was current until a standby or a backup stood in for its lost node. It may have writes that no other
    /// copy has.
    Diverged,
    /// Its node had it when the store was restored from a backup that lacked it.
    Found,
}

/// The user's choices for all copies of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopySettings {
    pub options: CopyOptions,
    /// The time for which replaced data is kept. `None`: [`DEFAULT_KEEP`](Self::DEFAULT_KEEP).
    pub keep: Option<Duration>,
    /// 0: no limit.
    pub bytes_per_second: u64,
}

impl SideCopy {
    pub fn new(id: CopyId, node: &Node, purpose: CopyPurpose) -> Self {
        Self::at(id, VolumeCopy::on(node), purpose)
    }

    pub const fn at(id: CopyId, place: VolumeCopy, purpose: CopyPurpose) -> Self {
        Self { id, place, purpose, generation: 0, taken_at: None, expires_at: None, retire_before: None }
    }

    pub const fn node(&self) -> &NodeId {
        &self.place.node
    }
}

impl CopyPurpose {
    /// Returns whether the copy preserves an earlier state for the user. The others serve a feature, which
    /// overwrites them.
    pub const fn is_kept(self) -> bool {
        matches!(self, Self::History | Self::Checkpoint | Self::Replaced | Self::Diverged | Self::Found)
    }

    /// Returns whether the copy is a standby, or may have been one.
    pub const fn may_have_history(self) -> bool {
        matches!(self, Self::Standby | Self::History | Self::Diverged | Self::Found)
    }
}

impl fmt::Display for CopyPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Incoming => "incoming",
            Self::Shadow => "shadow",
            Self::Checkpoint => "checkpoint",
            Self::Standby => "standby",
            Self::History => "history",
            Self::Replaced => "replaced",
            Self::Diverged => "diverged",
            Self::Found => "found",
        })
    }
}

impl CopySettings {
    pub const DEFAULT_KEEP: Duration = Duration::from_hours(24);
}
