//! Finds the ways in which people have moved a stack away from what its source has deployed.

use proto::model::{Revision, RevisionStatus, Source, Stack, StepState, SyncState};
use raft_store::{Tables, Transaction};

use super::fallback::CHANGED_BY_HAND;
use super::{compare, history, members, replica_count, revision};

/// Returns one phrase for each difference.
pub fn differences_from_git(tables: &Tables, source: &Source) -> Vec<String> {
    let stack = tables.stacks().by_name(source.stack());
    let Some((stack, current)) = stack.and_then(|stack| Some((stack, history::current(tables, stack)?)))
    else {
        let states = [SyncState::Deployed, SyncState::Unchanged];
        let has_run = source.last_sync.as_ref().is_some_and(|sync| states.contains(&sync.state));
        return Vec::from_iter(has_run.then(|| "its services were removed".into()));
    };

    let mut differences = Vec::from_iter(revision_by_hand(tables, source, stack, current));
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

/// A revision does not count if it has been taken back.
fn revision_by_hand(tables: &Tables, source: &Source, stack: &Stack, current: &Revision) -> Option<String> {
    let is_by_hand = |status: &&RevisionStatus| {
        status.created_at > source.aligned_at
            && (!status.author.is_empty() || status.description == CHANGED_BY_HAND)
    };
    let since_git = stack.history.rsplit(|status| status.commit.is_some()).next()?;
    let first = since_git.iter().find(is_by_hand)?;
    let last = since_git.iter().rfind(is_by_hand)?;

    let before =
        stack.revision_before(first.number).and_then(|number| history::find(tables, stack, number).ok());
    if before.is_some_and(|before| {
        before.data == current.data && compare::is_same_stack(&before.spec, &current.spec)
    }) {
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
