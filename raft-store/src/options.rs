//! The options with which a store is opened.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::model::NodeId;
use proto::{Clock, Dial};

use crate::storage::key::Seal;
use crate::storage::log;

/// The timing of Raft, which must be the same on all members of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat: Duration,
    /// A follower that receives nothing for `election_max`, and then for a random time between the two, starts an
    /// election.
    pub election_min: Duration,
    pub election_max: Duration,
}

impl Default for Timing {
    /// With these values a dead leader is replaced in less than a second, in the median.
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(500),
        }
    }
}

impl Timing {
    /// The silence after which a member, or a quorum, counts as unreachable.
    pub(crate) fn contact_timeout(&self) -> Duration {
        self.election_max * 2
    }
}

/// Twice the size of the largest entry.
const RESERVE_BYTES: usize = 8 << 20;

pub struct Options {
    /// The directory for all files of the store, and no others. It is made if it is missing.
    pub dir: PathBuf,
    pub node_id: NodeId,
    /// The address, as host:port, at which the other managers reach this one.
    pub addr: String,
    pub dial: Arc<dyn Dial>,
    pub clock: Clock,
    pub timing: Timing,
    /// The seal of the data key on disk, if it has one.
    pub seal: Option<Arc<dyn Seal>>,
    /// A log file that has reached this size is followed by another one.
    pub segment_bytes: u64,
    /// The space on disk that is kept free for the time when the disk is full. 0 stands for none. It must hold the
    /// largest entry, of 4 MiB.
    pub reserve_bytes: usize,
    pub(crate) cached_bytes: usize,
}

impl Options {
    pub fn new(dir: PathBuf, node_id: NodeId, addr: String, dial: Arc<dyn Dial>) -> Self {
        Self {
            dir,
            node_id,
            addr,
            dial,
            clock: Clock::system(),
            timing: Timing::default(),
            seal: None,
            segment_bytes: log::Limits::default().segment_bytes,
            reserve_bytes: RESERVE_BYTES,
            cached_bytes: log::Limits::default().cached_bytes,
        }
    }
}
