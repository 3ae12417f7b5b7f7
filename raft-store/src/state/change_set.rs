//! The change set of an update, which becomes one entry of the log.

use std::time::SystemTime;

use proto::account::AuditEntry;
use proto::model::TaskState;

use super::object::{Object, ObjectId};
use crate::ids::Term;

/// Distinguishes a proposal from every other one, so that it is applied only once however often it is sent.
pub(crate) type ProposalId = u128;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Proposal {
    pub(crate) id: ProposalId,
    /// Index of the view from which the change set was made: the proposal cannot have been applied before.
    pub(crate) base: u64,
    /// The proposer's clock. All replicas stamp objects with it.
    pub(crate) at: SystemTime,
    /// If set, the proposal is applied only as an entry of this term.
    pub(crate) term: Option<Term>,
    /// Every write is for a different object.
    pub(crate) writes: Vec<Write>,
    /// Objects that were read and must not have changed, with their versions.
    pub(crate) expected: Vec<(ObjectId, u64)>,
    pub(crate) audit_entries: Vec<AuditEntry>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Write {
    Create(Object),
    /// The object's `meta.version` is the one that was read.
    Update(Object),
    Remove {
        id: ObjectId,
        version: u64,
    },
}

impl Proposal {
    /// Returns whether a removal may depend on this proposal, so that it is accepted on a full disk.
    pub(crate) fn serves_removal(&self) -> bool {
        let removes = |write: &Write| match write {
            Write::Remove { .. } => true,
            Write::Update(Object::Task(task)) => task.desired == TaskState::Remove,
            Write::Update(_) | Write::Create(_) => false,
        };
        // A task is deleted only after its node has opened a session and reported its end.
        let is_report = |write: &Write| matches!(write, Write::Update(Object::Task(_) | Object::Node(_)));

        self.writes.iter().any(removes) || (!self.writes.is_empty() && self.writes.iter().all(is_report))
    }
}

impl Write {
    pub(crate) fn id(&self) -> ObjectId {
        match self {
            Self::Create(object) | Self::Update(object) => object.id(),
            Self::Remove { id, .. } => id.clone(),
        }
    }
}
