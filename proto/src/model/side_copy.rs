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
    pub expiry: Expiry,
    pub activation: ActivationState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// A feature uses the copy, or only a person may remove it.
    Never,
    At(SystemTime),
    /// The copy is to be deleted, and nothing may use it.
    Discarded,
}

/// Says whether the copy's node may still offer it to containers as the volume.
///
/// ```text
///              a switch begins                  the switch commits
/// SetAside ───────────────────────▶ MayBeLive ─────────────────────▶ the current copy
///     ▲                              │     ▲                                │
///     └──────────────────────────────┘     └────────────────────────────────┘
///      the node refuses, or retires it        a switch to another node commits
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActivationState {
    SetAside,
    /// The node has to retire whatever it has activated before this epoch of a switch.
    MayBeLive {
        retire_before: u64,
    },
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
        Self {
            id,
            place,
            purpose,
            generation: 0,
            taken_at: None,
            expiry: Expiry::Never,
            activation: ActivationState::SetAside,
        }
    }

    pub const fn node(&self) -> &NodeId {
        &self.place.node
    }

    pub const fn may_be_live(&self) -> bool {
        matches!(self.activation, ActivationState::MayBeLive { .. })
    }

    pub const fn is_discarded(&self) -> bool {
        matches!(self.expiry, Expiry::Discarded)
    }
}

impl Expiry {
    /// The stored form, in which a discarded copy has expired in 1970.
    pub const fn time(self) -> Option<SystemTime> {
        match self {
            Self::Never => None,
            Self::At(time) => Some(time),
            Self::Discarded => Some(SystemTime::UNIX_EPOCH),
        }
    }

    pub fn from_time(time: Option<SystemTime>) -> Self {
        match time {
            None => Self::Never,
            Some(time) if time == SystemTime::UNIX_EPOCH => Self::Discarded,
            Some(time) => Self::At(time),
        }
    }
}

impl ActivationState {
    pub const fn retire_before(self) -> Option<u64> {
        match self {
            Self::SetAside => None,
            Self::MayBeLive { retire_before } => Some(retire_before),
        }
    }

    pub fn from_epoch(retire_before: Option<u64>) -> Self {
        retire_before.map_or(Self::SetAside, |retire_before| Self::MayBeLive { retire_before })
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
