//! Finds the ways in which people have moved a stack away from what its source has deployed.

use proto::model::{RevisionStatus, Source, Stack, StepState, SyncState};
use raft_store::{Tables, Transaction};

use super::fallback::CHANGED_BY_HAND;
use super::{compare, history, members, replica_count, revision};

/// The newest commit whose project the stack runs. One that changes nothing gets no revision.
pub fn deployed_commit<'a>(tables: &'a Tables, name: &str) -> Option<&'a str> {
    let stack = tables.stacks().by_name(name)?;
    let Some(source) = tables.sources().by_stack(name) else { return stack.commit() };
    if revision_by_hand(tables, source, stack).is_some() {
        return None;
    }

    let unchanged = source.last_sync.as_ref().filter(|sync| sync.state == SyncState::Unchanged);
    unchanged.map(|sync| sync.commit.as_str()).or_else(|| last_commit(stack))
}

/// Returns one phrase for each difference.
pub fn differences_from_git(tables: &Tables, source: &Source) -> Vec<String> {
    let stack = tables.stacks().by_name(source.stack());
    let Some((stack, current)) = stack.and_then(|stack| Some((stack, history::current(tables, stack)?)))
    else {
        let states = [SyncState::Deployed, SyncState::Unchanged];
        let has_run = source.last_sync.as_ref().is_some_and(|sync| states.contains(&sync.state));
        return Vec::from_iter(has_run.then(|| "its services were removed".into()));
    };

    let mut differences = Vec::from_iter(revision_by_hand(tables, source, stack));
    // Until then, the services differ from the revision for a good reason.
    if stack.rollout.is_in_progress() {
        return differences;
    }

    differences.extend(revision::hand_changes(tables, stack, current));
    for name in current.spec.services.iter().map(|declared| declared.name()) {
        let was_deployed = stack.rollout.steps.get(name).is_some_and(|step| step.state == StepState::Done);
        match members::service(tables, source.stack(), name) {
            Ok(service) if was_deployed && service.is_stopped() => {
                differences.push(format!("service {name} is stopped"));
            }
            Err(_) if was_deployed => differences.push(format!("service {name} was removed")),
            _ => {}
        }
    }
    differences
}

/// Newer images give one commit several revisions, of which any will do.
pub fn runs_last_commit(tables: &Tables, stack: &Stack) -> bool {
    let Some(commit) = last_commit(stack) else { return false };
    let mut of_commit = stack.history.iter().filter(|status| status.commit.as_deref() == Some(commit));
    of_commit.any(|status| is_like(tables, stack, status.number))
}

/// Returns whether the current revision means the same as this one.
fn is_like(tables: &Tables, stack: &Stack, number: u64) -> bool {
    let pair = history::find(tables, stack, number).ok().zip(history::current(tables, stack));
    pair.is_some_and(|(other, current)| {
        other.data == current.data && compare::is_same_stack(&other.spec, &current.spec)
    })
}

fn last_commit(stack: &Stack) -> Option<&str> {
    stack.history.iter().rev().find_map(|status| status.commit.as_deref())
}

/// A revision does not count if it has been taken back.
fn revision_by_hand(tables: &Tables, source: &Source, stack: &Stack) -> Option<String> {
    let is_by_hand = |status: &&RevisionStatus| {
        status.created_at > source.aligned_at
            && (!status.author.is_empty() || status.description == CHANGED_BY_HAND)
    };
    let since_git = stack.history.rsplit(|status| status.commit.is_some()).next()?;
    let first = since_git.iter().find(is_by_hand)?;
    let last = since_git.iter().rfind(is_by_hand)?;

    let is_taken_back =
        stack.revision_before(first.number).is_some_and(|number| is_like(tables, stack, number));
    if is_taken_back || runs_last_commit(tables, stack) {
        return None;
    }
    Some(format!("revision {} ({})", last.number, last.description))
}

/// Lets the next deploy set the project's numbers of replicas. It usually keeps those from `service scale`.
pub fn forget_scaling(tx: &mut Transaction, name: &str) {
    let Some(stored) = tx.stacks().by_name(name).cloned() else { return };
    let mut stack = Stack::clone(&stored);

    for (service, step) in &mut stack.rollout.steps {
        if let Ok(actual) = members::service(tx, name, service)
            && step.replicas.is_some()
        {
            step.replicas = replica_count::replicas(&actual.spec);
        }
    }
    if stack != *stored {
        tx.update(stack);
    }
}
