//! The refusals of a daemon that its clients treat in a special way. The cause travels in the metadata of the status.

use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::legacy;

const METADATA_KEY: &str = "swarm-cause";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalCause {
    NotAManager,
    /// The manager waits for the unlock key.
    Locked,
    AlreadyAMember,
    /// The node cannot open a connection to the manager through which it should join.
    ManagerUnreachable,
}

impl RefusalCause {
    const ALL: [Self; 4] = [Self::NotAManager, Self::Locked, Self::AlreadyAMember, Self::ManagerUnreachable];

    /// A name never changes.
    const fn name(self) -> &'static str {
        match self {
            Self::NotAManager => "not-a-manager",
            Self::Locked => "locked",
            Self::AlreadyAMember => "already-a-member",
            Self::ManagerUnreachable => "manager-unreachable",
        }
    }

    pub fn attach_to(self, mut status: Status) -> Status {
        status.metadata_mut().insert(METADATA_KEY, MetadataValue::from_static(self.name()));
        status
    }

    pub fn of(status: &Status) -> Option<Self> {
        match status.metadata().get(METADATA_KEY) {
            Some(name) => Self::ALL.into_iter().find(|cause| name == cause.name()),
            // `swarmctl` is the only client that can meet an older daemon, and it needs no other cause.
            None if legacy::is_not_a_manager(status.message()) => Some(Self::NotAManager),
            None => legacy::is_manager_unreachable(status.message()).then_some(Self::ManagerUnreachable),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_does_not_depend_on_the_message() {
        for cause in RefusalCause::ALL {
            let status = cause.attach_to(Status::failed_precondition("this node is not a swarm manager"));
            assert_eq!(RefusalCause::of(&status), Some(cause));
        }
        assert_eq!(RefusalCause::of(&Status::unavailable("no leader")), None);
    }
}
