//! Says on whose behalf an update is made. Every update takes an actor, so no writer gets full rights by
//! omission.

use std::sync::Arc;

use crate::transaction::Transaction;

#[derive(Clone)]
pub enum Actor {
    /// The swarm itself, such as a control loop, or a manager that records a node's report. It may write
    /// anything.
    System,
    /// A client, whose updates pass this reviewer.
    Client(Arc<dyn Reviewer>),
    /// A caller whose rights nobody has established. It may write nothing.
    Unknown,
}

pub trait Reviewer: Send + Sync {
    /// Runs before each proposal, and may add to it. An error refuses the update, with this reason.
    fn review(&self, tx: &mut Transaction) -> Result<(), String>;

    /// Returns whether [`review`](Self::review) accepts every transaction.
    fn is_unlimited(&self) -> bool;

    /// The last reviewed transaction was committed.
    fn committed(&self);
}

impl Actor {
    /// The store does this before each proposal. A dry run does it to get the same verdict.
    ///
    /// # Errors
    /// The reason why the actor may not make these changes.
    pub fn review(&self, tx: &mut Transaction) -> Result<(), String> {
        match self {
            Self::System => Ok(()),
            Self::Client(reviewer) => reviewer.review(tx),
            Self::Unknown => Err("this call may not change the swarm".into()),
        }
    }

    /// Returns whether the actor may commit the transaction that `trial` makes. It calls `trial` only if the
    /// answer depends on it.
    pub fn permits(&self, trial: &dyn Fn() -> Option<Transaction>) -> bool {
        match self {
            Self::System => true,
            Self::Client(reviewer) => {
                reviewer.is_unlimited() || trial().is_some_and(|mut tx| reviewer.review(&mut tx).is_ok())
            }
            Self::Unknown => false,
        }
    }

    pub(crate) fn committed(&self) {
        if let Self::Client(reviewer) = self {
            reviewer.committed();
        }
    }
}
