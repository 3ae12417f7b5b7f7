//! Standbys, and the settings that ask for them. See `docs/internals/standbys.md`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::{CopyId, CopySettings, Meta, NodeId, VolumeName};
use crate::copy::HistoryState;

/// The copy of one group of volumes on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The id of its side copies.
    pub id: CopyId,
    pub meta: Meta,
    pub node: NodeId,
    /// The standby belongs to the group of this volume, even if groups split or merge.
    pub anchor: VolumeName,
    /// The volumes of its last generation, with their epochs.
    pub volumes: BTreeMap<VolumeName, u64>,
    /// The standby has all writes before this time. `None` until the first refresh has ended.
    pub as_of: Option<SystemTime>,
    /// Another copy has become current since then.
    pub is_superseded: bool,
    /// The changes that the last refresh has sent.
    pub sent_bytes: u64,
    /// The cause, if the last refresh has failed.
    pub failure: Option<String>,
    /// The volume that this refresh has not found on its node.
    pub missing_volume: Option<VolumeName>,
    /// Set if the next refresh is due before the end of the interval.
    pub due_at: Option<SystemTime>,
    /// `None` if the standby keeps none.
    pub history: Option<Box<History>>,
}

/// The history of a standby after its last refresh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub policy: HistoryPolicy,
    /// The error is the reason why the node could not thin it.
    pub state: Result<HistoryState, String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyPolicy {
    /// In a request, 0 removes the volume's policy.
    pub count: u32,
    /// The time from one refresh to the next.
    pub interval: Duration,
    /// The names or ids of the nodes that may have a standby. Empty: all nodes.
    pub nodes: Vec<String>,
    /// `None`: only a user promotes a standby.
    pub failover: Option<Failover>,
    pub history: HistoryPolicy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPolicy {
    /// The time for which a replaced state is kept. Zero: the standby keeps no history.
    pub keep: Duration,
    /// `None`: a quarter of the room that the disk would have without the history.
    pub limit_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failover {
    /// An older standby is not promoted automatically.
    pub max_age: Duration,
    /// The time for which the tasks may write without a renewal.
    pub lease: Duration,
}

/// The settings that a request or a stack gives a volume. A part that is `None` stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeSettings {
    pub copies: Option<CopySettings>,
    pub standby: Option<StandbyPolicy>,
    pub is_excluded: Option<bool>,
}

impl Standby {
    /// Returns a standby whose first refresh is due.
    pub fn new(id: CopyId, node: NodeId, anchor: VolumeName) -> Self {
        Self {
            id,
            meta: Meta::default(),
            node,
            anchor,
            volumes: BTreeMap::new(),
            as_of: None,
            is_superseded: false,
            sent_bytes: 0,
            failure: None,
            missing_volume: None,
            due_at: Some(SystemTime::UNIX_EPOCH),
            history: None,
        }
    }

    pub fn age(&self, now: SystemTime) -> Option<Duration> {
        Some(now.duration_since(self.as_of?).unwrap_or_default())
    }
}

impl History {
    pub fn is_cut_short(&self) -> bool {
        self.state.as_ref().is_ok_and(|state| state.is_cut_short)
    }

    /// The room that the node lacks to rebuild a point.
    pub fn missing_bytes(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.missing_bytes)
    }
}

impl StandbyPolicy {
    pub const MAX_COUNT: u32 = 4;
    pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
}

impl Default for StandbyPolicy {
    fn default() -> Self {
        Self {
            count: 0,
            interval: Duration::from_mins(1),
            nodes: Vec::new(),
            failover: None,
            history: HistoryPolicy::default(),
        }
    }
}

impl HistoryPolicy {
    pub const DEFAULT_KEEP: Duration = Duration::from_hours(24);
    pub const MAX_KEEP: Duration = Duration::from_hours(366 * 24);
}

impl Default for HistoryPolicy {
    fn default() -> Self {
        Self { keep: Self::DEFAULT_KEEP, limit_bytes: None }
    }
}

impl Failover {
    pub const DEFAULT_LEASE: Duration = Duration::from_secs(20);
    pub const MIN_LEASE: Duration = Duration::from_secs(4);
    pub const MAX_LEASE: Duration = Duration::from_mins(10);
}
