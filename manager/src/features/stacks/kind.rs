//! The kinds of rollouts that bring a stack to a revision.

use proto::model::Rollout;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Deploy,
    /// A client has asked for an earlier revision.
    Rollback,
    /// The leader takes back a failed atomic deploy. Nobody may be there to resolve a refusal.
    AutomaticRollback,
}

impl Kind {
    pub const fn of(rollout: &Rollout) -> Self {
        if !rollout.is_rollback {
            Self::Deploy
        } else if rollout.cause.is_some() {
            Self::AutomaticRollback
        } else {
            Self::Rollback
        }
    }

    pub const fn is_rollback(self) -> bool {
        matches!(self, Self::Rollback | Self::AutomaticRollback)
    }
}

/// The revision that a request leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TargetRevision {
    New,
    /// The request asks for what the current revision already says.
    Current,
}
