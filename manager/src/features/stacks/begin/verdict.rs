//! Decides whether a request needs a rollout.
//!
//! Invariant: repeating a request writes nothing, both while its rollout runs and after it has succeeded.

use proto::model::{Effect, Rollout, RolloutState, Service, Task, TaskState};
use raft_store::Tables;

use super::draft::Draft;
use crate::features::stacks::kind::TargetRevision;
use crate::rules::tasks::slot::{SlotTasks, slots};

pub(super) enum Verdict {
    RollOut,
    /// The running rollout leads to the same result.
    UnderWay,
    /// The swarm already runs the target.
    UpToDate,
}

impl Verdict {
    pub fn of(tables: &Tables, draft: &Draft) -> Self {
        // A stack that is taken over from Docker's client has to be stored, even if no service changes.
        if draft.revision == TargetRevision::New || draft.outcome.is_first {
            return Self::RollOut;
        }

        let last = &draft.outcome.stack.rollout;
        match last.state {
            RolloutState::Deploying if adds_nothing_to(last, draft) => Self::UnderWay,
            RolloutState::Deployed if follows_automatic_rollback(tables, draft) => Self::RollOut,
            RolloutState::Deployed if is_up_to_date(tables, draft) => Self::UpToDate,
            _ => Self::RollOut,
        }
    }
}

/// Updates of services do not count, since the running rollout may not have reached them yet.
fn adds_nothing_to(running: &Rollout, draft: &Draft) -> bool {
    let prunes_more = draft.rollout.obsolete.services.len() > running.obsolete.services.len();
    let sets_limit = draft.rollout.timeout.is_some() && draft.rollout.timeout != running.timeout;
    // No revision falls back to itself.
    let fallback = draft.rollout.fallback.filter(|revision| *revision != draft.outcome.stack.revision());
    let sets_fallback = fallback.is_some() && running.fallback.is_none();
    let is_retry = running.failures().next().is_some();

    draft.resources.changes.is_empty() && !prunes_more && !sets_limit && !sets_fallback && !is_retry
}

/// An automatic rollback is listed as a problem until the next rollout, even if that changes no service.
fn follows_automatic_rollback(tables: &Tables, draft: &Draft) -> bool {
    let declared = &draft.target.spec.services;
    let mut services = declared.iter().filter_map(|wanted| tables.services().by_name(wanted.name()));

    draft.outcome.stack.rollout.cause.is_some()
        || services.any(|service| service.automatic_rollback().is_some())
}

/// A stack with a stuck or failed task is not what the project says. So it gets a rollout, which waits for the task, or fails
/// with the reason.
fn is_up_to_date(tables: &Tables, draft: &Draft) -> bool {
    draft.outcome.changes.is_empty()
        && stuck_services(tables, draft).next().is_none()
        && !unchanged_services(tables, draft).any(|service| awaits_retry(tables, service))
}

/// Returns whether a replica has failed, and no replacement runs yet.
fn awaits_retry(tables: &Tables, service: &Service) -> bool {
    let is_between_attempts = |slot: &SlotTasks<'_>| {
        let mut states = slot.not_removed().map(|task| task.status.state);
        matches!(
            states.rfind(|state| *state >= TaskState::Running),
            Some(TaskState::Failed | TaskState::Rejected)
        )
    };
    !service.spec.mode.is_job() && slots(tables, service).values().any(is_between_attempts)
}

fn unchanged_services<'a>(tables: &'a Tables, draft: &'a Draft) -> impl Iterator<Item = &'a Service> {
    let unchanged = draft.rollout.steps.iter().filter(|(_, step)| step.effect == Effect::Keep);
    unchanged.filter_map(|(name, _)| tables.services().by_name(name)).map(|service| &**service)
}

/// Says what the rollout will wait for. Clients show the progress only of services that change.
pub(super) fn wait_warnings(tables: &Tables, draft: &Draft) -> Vec<String> {
    stuck_services(tables, draft)
        .map(|(service, task)| {
            format!("service {} is unchanged, but waits for a node: {}", service.name(), task.status.err)
        })
        .collect()
}

/// The unchanged services that have stuck tasks, each with one of these tasks.
fn stuck_services<'a>(tables: &'a Tables, draft: &'a Draft) -> impl Iterator<Item = (&'a Service, &'a Task)> {
    unchanged_services(tables, draft).filter(|service| !service.spec.mode.is_global()).filter_map(|service| {
        let task = tables.tasks().by_service(&service.id).find(|task| is_stuck(task))?;
        Some((service, &**task))
    })
}

/// Returns whether no node fits the task, for example because the node with its volume is down.
fn is_stuck(task: &Task) -> bool {
    task.desired <= TaskState::Running
        && task.status.state == TaskState::Pending
        && !task.status.err.is_empty()
}
