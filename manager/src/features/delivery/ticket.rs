//! Ties a job's deploy to its source, within the deploy's own transaction.
//!
//! Invariant: a request begins at most one rollout, and none that overwrites a change by hand, unless a person has asked.

use proto::model::{GitSync, Source, SyncState};
use proto::stack::{Change, Effect};
use proto::{plan, printable};
use raft_store::Transaction;

use super::sources;
use super::transcript::Transcript;
use crate::error::{Error, enumerate};
use crate::features::stacks::{self, Outcome};

/// Marks the calls of a job whose project comes from Git.
#[derive(Clone, Debug)]
pub enum Ticket {
    /// The job shows what a source would deploy.
    Plan,
    /// Like `Plan`, for a project from another place than before. It must leave the running services as they are.
    Takeover,
    Sync {
        request: u64,
        commit: String,
        transcript: Transcript,
    },
}

impl Ticket {
    pub fn redeem(
        &self,
        tx: &mut Transaction,
        stack: &str,
        deploy: impl FnOnce(&mut Transaction) -> Result<Outcome, Error>,
    ) -> Result<Outcome, Error> {
        let Self::Sync { request: number, commit, transcript } = self else {
            stacks::forget_scaling(tx, stack);
            let outcome = deploy(tx)?;
            if matches!(self, Self::Takeover) {
                check_services_stay(stack, &outcome.changes)?;
            }
            return Ok(outcome);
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
                    output: expected_output(transcript, &outcome),
                    ..sources::new_sync(*number, commit, SyncState::RollingOut, now)
                });
            });
        }
        Ok(outcome)
    }
}

/// The job's own output replaces this when it ends, unless the leader dies before that.
fn expected_output(transcript: &Transcript, outcome: &Outcome) -> String {
    let warnings = outcome.warnings.iter().map(|warning| format!("warning: {warning}"));
    let lines = plan::lines(&outcome.volumes, &outcome.changes).chain(warnings);

    let mut output = transcript.text();
    output.extend(lines.map(|line| format!("{}\n", printable::line(&line))));
    sources::short_output(&output)
}

/// A deploy by hand has often used files that Git ignores, such as `.env` with its passwords.
fn check_services_stay(stack: &str, changes: &[Change]) -> Result<(), Error> {
    let describe = |change: &Change| match change.effect() {
        Effect::Update => Some(format!("update {} ({})", change.name, change.reasons.join(", "))),
        Effect::Remove => Some(format!("remove {}", change.name)),
        Effect::Keep | Effect::Create => None,
    };
    let affected =
        Vec::from_iter(changes.iter().filter(|change| change.kind == "service").filter_map(describe));
    if affected.is_empty() {
        return Ok(());
    }
    Err(Error::Precondition(format!(
        "stack {stack} runs, and this would {}: check that the repository has all its files, such as .env, and see the \
         plan with --dry-run; --force deploys it",
        enumerate(&affected)
    )))
}
