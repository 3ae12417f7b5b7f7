//! The verification of a backup, and the sandboxes in which it runs services. See `docs/internals/backups.md#recovery`.

use std::time::Duration;

use super::{BackupId, NetworkId, NodeId, ServiceId};

/// No random id begins with this: 128 bits in base 36 begin with `f` at most.
const PREFIX: &str = "verify";

/// The state of the operation that verifies a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verify {
    pub backup: BackupId,
    /// `None`: the node of each volume.
    pub node: Option<NodeId>,
    /// The time for a stack's services to become healthy.
    pub timeout: Duration,
    /// The only sandbox that the operation still needs.
    pub sandbox: Option<SandboxId>,
}

impl Verify {
    pub const DEFAULT_TIMEOUT: Duration = Duration::from_mins(5);
}

/// The id of a sandbox's network. The ids of its services and side copies begin with it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SandboxId(NetworkId);

impl SandboxId {
    pub fn from_random(bits: u64) -> Self {
        Self(format!("{PREFIX}{bits:016x}").into())
    }

    /// Returns `None` for the network of a user.
    pub fn of_network(network: &NetworkId) -> Option<Self> {
        network.as_str().starts_with(PREFIX).then(|| Self(network.clone()))
    }

    pub const fn network(&self) -> &NetworkId {
        &self.0
    }

    /// The id of one of its objects.
    pub fn member<Id: From<String>>(&self, number: usize) -> Id {
        format!("{}{number:03}", self.0).into()
    }

    pub fn contains(&self, id: &str) -> bool {
        id.starts_with(self.0.as_str())
    }
}

impl super::VolumeName {
    /// Returns whether a verification has filled the volume from a backup.
    pub fn is_sandboxed(&self) -> bool {
        self.as_str().starts_with(PREFIX)
    }
}

impl ServiceId {
    /// Returns whether the service is a clone that runs on a backup.
    pub fn is_sandboxed(&self) -> bool {
        self.as_str().starts_with(PREFIX)
    }
}
