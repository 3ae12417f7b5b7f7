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

/// Records the first failure of the rollout, or the success of an automatic rollback. `stack` is about to be
/// written.
pub(crate) fn record_stack(tx: &mut Transaction, stack: &Stack) {
    let Some(stored) = tx.stacks().by_name(stack.id.as_str()) else { return };
    if stored.rollout.failures().next().is_some() {
        return;
    }

    let rollout = &stack.rollout;
    let has_succeeded = stored.rollout.is_in_progress() && rollout.state == RolloutState::Deployed;
    let result = match (rollout.failures().next(), &rollout.cause) {
        (Some(failure), None) => format!("{} failed: {}", failure.service, failure.reason),
        (Some(failure), Some(_)) => format!("rollback of {} failed: {}", failure.service, failure.reason),
        (None, Some(_)) if has_succeeded => "rollback completed".into(),
        (None, _) => return,
    };
    record_deploy(tx, stack, &result);
}

pub(crate) fn record_fallback(tx: &mut Transaction, stack: &Stack, revision: u64) {
    let goal = if revision == 0 { "nothing".into() } else { format!("revision {revision}") };
    record_deploy(tx, stack, &format!("rollback to {goal} started"));
}

/// Marks the entry of the deploy as failed, and adds a remark to it.
pub(crate) fn record_deploy(tx: &mut Transaction, stack: &Stack, remark: &str) {
    record(tx, name_of_stack(stack), "stack deploy", stack.id.as_str(), remark);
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

/// The entry has the same actor as its request, so a full log drops the request first.
fn record(tx: &mut Transaction, rollout: String, action: &str, target: &str, reason: &str) {
    let request = tx.audit_log().entries().rfind(|entry| entry.rollout == rollout);

    tx.audit(AuditEntry {
        time: Some(tx.now().into()),
        who: request.map_or_else(|| "swarm".into(), |request| request.who),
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

    for entry in tables.audit_log().entries() {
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

    for stack in tables.stacks().iter().filter(|stack| stack.rollout.state == RolloutState::Deploying) {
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
