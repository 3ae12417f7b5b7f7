//! Ties a job's deploy to its source, within the deploy's own transaction.
//!
//! Invariant: a request begins at most one rollout, and none that overwrites a change by hand unless a person has asked.

use proto::model::{GitSync, Source, SyncState};
use raft_store::Transaction;

use super::sources;
use crate::error::Error;
use crate::features::stacks::{self, Outcome};

/// Marks the calls of a job whose project comes from Git.
#[derive(Clone, Debug)]
pub enum Ticket {
    /// The job shows what a source would deploy.
    Plan,
    Sync {
        request: u64,
        commit: String,
    },
}

impl Ticket {
    pub fn redeem(
        &self,
        tx: &mut Transaction,
        stack: &str,
        deploy: impl FnOnce(&mut Transaction) -> Result<Outcome, Error>,
    ) -> Result<Outcome, Error> {
        let Self::Sync { request: number, commit } = self else {
            stacks::forget_scaling(tx, stack);
            return deploy(tx);
        };

        let source = tx.sources().by_stack(stack).cloned();
        let request = source.as_ref().and_then(|it| it.request.clone()).filter(|it| it.number == *number);
        let Some((source, request)) = source.zip(request) else {
            return Err(Error::Precondition("a newer command has taken the place of this deploy".into()));
        };
        tx.expect_unchanged(&source.id);

        let differs = !stacks::differences_from_git(tx, &source).is_empty();
        if differs && !request.is_by_hand() {
            return Err(Error::Precondition(format!("stack {stack} differs from Git")));
        }
        stacks::forget_scaling(tx, stack);

        let revision_before = tx.stacks().by_name(stack).map(|stack| stack.revision());
        let mut outcome = deploy(tx)?;
        if Some(outcome.stack.revision()) != revision_before || outcome.stack.commit().is_none() {
            stacks::set_commit(tx, &mut outcome.stack, Some(commit.clone()));
        }

        let rollout = &outcome.stack.rollout;
        let now = tx.now();
        if rollout.is_in_progress() || differs {
            sources::edit(tx, stack, |source: &mut Source| {
                source.aligned_at = now;
                source.last_sync = rollout.is_in_progress().then(|| GitSync {
                    rollout: Some(rollout.number),
                    ..sources::new_sync(*number, commit, SyncState::RollingOut, now)
                });
            });
        }
        Ok(outcome)
    }
}
