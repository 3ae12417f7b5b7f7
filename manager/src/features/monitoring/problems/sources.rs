//! Judges the source of a stack.

use proto::model::{Source, short_commit};
use proto::stats::{Condition, ProblemCode};
use raft_store::Tables;

use crate::features::stacks::differences_from_git;
use crate::rules::condition::warning;

/// The most important condition comes first.
pub fn problems(view: &Tables, source: &Source) -> impl Iterator<Item = Condition> + use<> {
    let stack = source.stack();

    let failure = source.failure.as_ref().map(|failure| {
        let reason = format!("commit {}: {}", short_commit(&failure.commit), failure.reason);
        let remedy =
            format!("Push a fix. If the cause lies elsewhere, try again: `swarmctl stack sync {stack}`");
        warning(ProblemCode::CommitFailed, "commit failed", &reason, &remedy)
    });

    // A sync by hand is about to remove them.
    let is_returning = source.request.as_ref().is_some_and(|request| request.is_by_hand());
    let differences = differences_from_git(view, source);
    let drift = (!differences.is_empty() && !is_returning).then(|| {
        let reason = format!("it gets no commits, because of changes by hand: {}", differences.join("; "));
        let remedy = format!(
            "Commit what you want to keep, and then deploy the newest commit: `swarmctl stack sync {stack}`. Or end \
             the following: `swarmctl stack unfollow {stack}`"
        );
        warning(ProblemCode::DiffersFromGit, "differs from Git", &reason, &remedy)
    });

    let fault = source.fault.as_ref().map(|fault| {
        let remedy =
            format!("The stack keeps running. To change the source: `swarmctl stack follow {stack}`");
        warning(ProblemCode::RepositoryUnreadable, "repository unreadable", fault, &remedy)
    });
    let forge = source.forge_error.as_ref().map(|error| {
        let remedy =
            format!("Check the token's rights and --forge-url, and then run `swarmctl stack sync {stack}`");
        warning(ProblemCode::CommitStatusFailing, "commit status not sent", error, &remedy)
    });
    [failure, drift, fault, forge].into_iter().flatten()
}
