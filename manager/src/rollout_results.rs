//! Gives the audit log the result of a deploy or a rolling update, which is known only long after its request.
//!
//! The request's entry names the rollout that it begins. The leader appends an entry with the same name if
//! that fails, and [`merged`] shows both as one.

use std::collections::HashMap;

use proto::account::AuditEntry;
use proto::account::audit_entry::Outcome;
use proto::model::{RolloutState, Service, Stack, UpdateState, UpdateStatus};
use proto::printable;
use raft_store::{Tables, Transaction};

const MAX_REASON_BYTES: usize = 256;

/// An automatic rollback counts as a part of the deploy before it.
pub(crate) fn name_of_stack(stack: &Stack) -> String {
    let number = stack.rollout.number.saturating_sub(stack.rollout.cause.is_some().into());
    format!("stack/{}/{number}", stack.id)
}

pub(crate) fn name_of_update(service: &Service) -> String {
    format!("service/{}/{}", service.id, service.spec_version)
}

/// Records the first failure of the rollout. `stack` is about to be written.
pub(crate) fn record_stack(tx: &mut Transaction, stack: &Stack) {
    let Some(failure) = stack.rollout.failures().next() else { return };
    if tx.stack(stack.id.as_str()).is_some_and(|stored| stored.rollout.failures().next().is_none()) {
        let reason = format!("{} failed: {}", failure.service, failure.reason);
        record(tx, name_of_stack(stack), "stack deploy", stack.id.as_str(), &reason);
    }
}

pub(crate) fn record_fallback(tx: &mut Transaction, stack: &Stack, revision: u64) {
    let goal = if revision == 0 { "nothing".into() } else { format!("revision {revision}") };
    record(tx, name_of_stack(stack), "stack deploy", stack.id.as_str(), &format!("rolled back to {goal}"));
}

/// Records a failure if the orchestrator's `next` status is one.
pub(crate) fn record_update(tx: &mut Transaction, service: &Service, next: &UpdateStatus) {
    let is_failure = matches!(
        next.state,
        UpdateState::Paused | UpdateState::RollbackStarted | UpdateState::RollbackPaused
    );
    if is_failure && service.update_status.as_ref().is_none_or(|last| last.state != next.state) {
        record(tx, name_of_update(service), "service update", service.name(), &next.message);
    }
}

/// Managers of release 0.3 show the entry by itself, so it is complete.
fn record(tx: &mut Transaction, rollout: String, action: &str, target: &str, reason: &str) {
    tx.audit(AuditEntry {
        time: Some(tx.now().into()),
        who: "swarm".into(),
        from: "leader".into(),
        action: action.into(),
        target: target.into(),
        outcome: Outcome::Failed.into(),
        detail: printable::abridged_to(&printable::cell(reason), MAX_REASON_BYTES).into_owned(),
        rollout,
    });
}

/// The entries of the log, each with the present result of its rollout.
pub(crate) fn merged(tables: &Tables) -> Vec<AuditEntry> {
    let mut entries: Vec<AuditEntry> = Vec::new();
    // A stack that is created again repeats the names of its rollouts, so the latest request counts.
    let mut requests = HashMap::new();

    for entry in tables.audit_entries() {
        if entry.rollout.is_empty() {
            entries.push(entry);
        } else if entry.outcome() == Outcome::Done {
            requests.insert(entry.rollout.clone(), entries.len());
            entries.push(entry);
        } else if let Some(&index) = requests.get(&entry.rollout) {
            entries[index].outcome = entry.outcome;
            append(&mut entries[index], &entry.detail);
        }
    }

    for stack in tables.stacks().filter(|stack| stack.rollout.state == RolloutState::Deploying) {
        if let Some(&index) = requests.get(&name_of_stack(stack)) {
            append(&mut entries[index], "in progress");
        }
    }
    entries
}

fn append(entry: &mut AuditEntry, remark: &str) {
    if !entry.detail.is_empty() {
        entry.detail.push_str("; ");
    }
    entry.detail.push_str(remark);
}
