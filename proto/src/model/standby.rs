//! Standbys, and the settings that ask for them. See `docs/internals/standbys.md`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::{CopyId, CopySettings, Meta, NodeId, VolumeName};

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
    /// A refresh fails if it finds one of these volumes empty.
    pub filled_volumes: Vec<VolumeName>,
    /// The standby has all writes before this time. `None` until the first refresh has ended.
    pub as_of: Option<SystemTime>,
    /// Another copy has become current since then.
    pub is_superseded: bool,
    /// The changes that the last refresh has sent.
    pub sent_bytes: u64,
    /// The cause, if the last refresh has failed.
    pub failure: Option<String>,
    /// Set if the next refresh is due before the end of the interval.
    pub due_at: Option<SystemTime>,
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
            filled_volumes: Vec::new(),
            as_of: None,
            is_superseded: false,
            sent_bytes: 0,
            failure: None,
            due_at: Some(SystemTime::UNIX_EPOCH),
        }
    }

    pub fn age(&self, now: SystemTime) -> Option<Duration> {
        Some(now.duration_since(self.as_of?).unwrap_or_default())
    }
}

impl StandbyPolicy {
    pub const MAX_COUNT: u32 = 4;
    pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
}

impl Default for StandbyPolicy {
    fn default() -> Self {
        Self { count: 0, interval: Duration::from_mins(1), nodes: Vec::new(), failover: None }
    }
}

impl Failover {
    pub const DEFAULT_LEASE: Duration = Duration::from_secs(20);
    pub const MIN_LEASE: Duration = Duration::from_secs(4);
    pub const MAX_LEASE: Duration = Duration::from_mins(10);
}
