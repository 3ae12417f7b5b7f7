//! Judges services and jobs.
//!
//! Invariant: a service whose replicas all run is healthy, unless its tasks keep failing right now.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{
    JobState, JobStatus, Node, NodeCondition, Overlap, RestartCondition, Rollout, RolloutState, Service,
    Slot, Task, TaskState, UpdateState,
};
use proto::stats::{Condition, Count, ProblemCode, Rest, Severity};
use raft_store::Tables;

use super::snapshot::Snapshot;
use super::{cause, incident, placement};
use crate::rules::condition::{condition, explained, problem, resting, sentence, warning};
use crate::rules::tasks::count::service_status;
use crate::rules::tasks::slot::may_still_run;
use crate::rules::tasks::update_state::is_under_way;
use crate::rules::tasks::wait_reason::wait_reasons_of;
use crate::rules::volumes::affinity::{self, Affinity};

/// So many failures of one replica within the window are a crash loop, even if it runs at the moment.
const CRASH_LOOP_FAILURES: usize = 3;
const CRASH_LOOP_WINDOW: Duration = Duration::from_secs(5 * 60);
/// A crash loop has ended after this time without a failure.
const CRASH_LOOP_RECOVERY: Duration = Duration::from_secs(60);
/// Starting is no problem until it takes longer than this.
const SLOW_START: Duration = Duration::from_secs(5 * 60);
/// A new task may have to wait for the room of the one that it replaces.
const SLOW_PLACEMENT: Duration = Duration::from_secs(20);
/// An automatic rollback leaves nothing to repair, so it is listed only for this time.
pub(super) const ROLLBACK_NOTICE: Duration = Duration::from_secs(3600);

pub struct Judged<'a> {
    pub service: &'a Service,
    pub tasks: Count,
    pub condition: Condition,
}

impl Judged<'_> {
    /// A service that waits for its first task has no problem yet, but serves nobody.
    pub fn is_healthy(&self) -> bool {
        let is_down = !self.service.spec.mode.is_job() && self.tasks.total > 0 && self.tasks.healthy == 0;
        self.condition.severity() < Severity::Warning && !is_down
    }
}

pub fn judge<'a>(snapshot: &Snapshot, service: &'a Service) -> Judged<'a> {
    let status = service_status(&snapshot.tables, service.id.to_string());
    let tasks = Count { healthy: status.running_tasks, total: status.desired_tasks };
    let condition = match &service.job_status {
        Some(job) => of_job(snapshot, service, job),
        None => of_replicas(snapshot, service, tasks),
    };
    Judged { service, tasks, condition: incident::add(&snapshot.tables, service, condition) }
}

pub(super) fn recent_rollback(view: &Tables, service: &Service, now: SystemTime) -> Option<Condition> {
    let status = service.automatic_rollback()?;
    if status.completed_at? + ROLLBACK_NOTICE <= now {
        return None;
    }

    let reason = cause::of_status(view, &status.message, status.failed_task.as_ref());
    let remedy = "The previous version runs. Fix the cause and update the service again.";
    Some(incident::add(view, service, warning(ProblemCode::UpdateRolledBack, "rolled back", &reason, remedy)))
}

/// A failure counts until a run completes, so that a schedule does not end the problem with each attempt.
fn of_job(snapshot: &Snapshot, service: &Service, job: &JobStatus) -> Condition {
    // The client of a one-off task reports its exit code.
    if let Some(reason) =
        job.failure().filter(|_| service.one_off.is_none() && !is_superseded(snapshot, service, job))
    {
        let name = service.name();
        let remedy = format!("{}. Run it again: `swarmctl service update --force {name}`", read_logs(name));
        let reason = cause::of_status(&snapshot.tables, reason, job.failed_task.as_ref());
        return warning(ProblemCode::JobFailed, "failed", &reason, &remedy);
    }
    if let Some(reason) = skipped_runs(service, job, snapshot.now) {
        let name = service.name();
        let remedy = match job.state {
            JobState::Running => {
                format!("{}. Limit its runs: `swarmctl service update --timeout 1h {name}`", read_logs(name))
            }
            _ => format!("Run it now: `swarmctl service update --force {name}`"),
        };
        return warning(ProblemCode::RunsSkipped, "runs skipped", reason, &remedy);
    }

    match job.state {
        JobState::Waiting => resting(Rest::Scheduled, condition(Severity::Idle, "scheduled")),
        JobState::Running => of_run(snapshot, service, job),
        JobState::Complete => resting(Rest::Completed, condition(Severity::Healthy, "completed")),
        JobState::Failed => explained(Severity::Idle, "failed", &job.message),
    }
}

/// Returns whether the failed run belongs to a deploy that a rollback or a good deploy has followed.
fn is_superseded(snapshot: &Snapshot, service: &Service, job: &JobStatus) -> bool {
    let stack = service.member_of().and_then(|name| snapshot.tables.stacks().by_name(name));
    let is_later = |rollout: &Rollout| job.started_at < Some(rollout.started_at);
    service.spec.schedule.is_none()
        && job.state == JobState::Failed
        && stack.is_some_and(|it| it.rollout.state == RolloutState::Deployed && is_later(&it.rollout))
}

/// Says why a time of the schedule got no run. That counts until the next run begins.
fn skipped_runs<'a>(service: &Service, job: &'a JobStatus, now: SystemTime) -> Option<&'a str> {
    let schedule = service.spec.schedule.as_ref().filter(|_| job.state != JobState::Failed)?;
    if !job.message.is_empty() {
        return Some(&job.message);
    }

    // Only one run can be queued.
    let queued = schedule.next_after(job.scheduled_until.filter(|_| job.state == JobState::Running)?).ok()?;
    let is_late =
        schedule.overlap == Overlap::Queue && schedule.next_after(queued).is_ok_and(|next| next <= now);
    is_late.then_some("scheduled runs were skipped, since the one before had not ended")
}

/// A run whose restarts have no limit never fails, however often its tasks do.
fn of_run(snapshot: &Snapshot, service: &Service, job: &JobStatus) -> Condition {
    if let Some((reason, remedy)) = placement::unplaced(&snapshot.tables, service, snapshot.now) {
        return warning(ProblemCode::TasksUnplaced, "waiting", reason, &remedy);
    }

    match current_failure(snapshot, service, true).filter(|task| task.job_iteration == job.iteration) {
        Some(task) => {
            let reason = cause::of_task(&snapshot.tables, task);
            warning(ProblemCode::JobFailed, "failing", &reason, &read_logs(service.name()))
        }
        None => condition(Severity::Changing, "running"),
    }
}

fn of_replicas(
    snapshot: &Snapshot,
    service: &Service,
    Count { healthy: running, total }: Count,
) -> Condition {
    let (severity, state) =
        if running == 0 { (Severity::Critical, "down") } else { (Severity::Warning, "degraded") };
    let update = service.update_status.as_ref().map(|status| (status.state, status));
    if total == 0 {
        return placement::without_tasks(&snapshot.tables, service);
    }
    if let Some((UpdateState::Paused | UpdateState::RollbackPaused, status)) = update {
        let reason = cause::of_status(&snapshot.tables, &status.message, status.failed_task.as_ref());
        return of_paused_update(service, severity, &reason);
    }
    if let Some((UpdateState::Updating | UpdateState::RollbackStarted, _)) = update
        && let Some((node, fault)) = blocking_node(&snapshot.tables, service)
    {
        let reason = format!("it waits for node {}, which {}", node.name(), fault.cause());
        let remedy = sentence(fault.remedy());
        return problem(ProblemCode::UpdateBlocked, severity, "update blocked", &reason, &remedy);
    }
    if let Some((reason, remedy)) = placement::unplaced(&snapshot.tables, service, snapshot.now) {
        return problem(ProblemCode::TasksUnplaced, severity, state, reason, &remedy);
    }
    if let Some(task) = current_failure(snapshot, service, running < total) {
        let remedy = match task.status.state {
            TaskState::Rejected => placement::remedy_for_missing_data(&snapshot.tables, task, snapshot.now)
                .unwrap_or_else(|| "Check the image and the mounts, then update the service.".into()),
            _ => read_logs(service.name()),
        };
        let reason = cause::of_task(&snapshot.tables, task);
        return problem(ProblemCode::TasksFailing, severity, "failing", &reason, &remedy);
    }
    match update {
        Some((UpdateState::Updating | UpdateState::RollbackStarted, _))
            if let Some(stuck) = stuck_successor(snapshot, service) =>
        {
            stuck
        }
        Some((UpdateState::Updating, _)) => condition(Severity::Changing, "updating"),
        Some((UpdateState::RollbackStarted, status)) => {
            explained(Severity::Changing, "rolling back", &status.message)
        }
        _ if running >= total => condition(Severity::Healthy, "healthy"),
        _ => of_missing_replicas(snapshot, service, severity, state),
    }
}

fn of_paused_update(service: &Service, severity: Severity, reason: &str) -> Condition {
    let name = service.name();
    if service.is_rolling_back() {
        // Another rollback would return to the spec that this one is leaving.
        let remedy = format!(
            "Update it to settings that work, or fix the cause and continue: `swarmctl service update {name}`"
        );
        return problem(ProblemCode::UpdatePaused, severity, "rollback paused", reason, &remedy);
    }

    let remedy = format!("Fix the cause and update it again, or go back: `swarmctl service rollback {name}`");
    problem(ProblemCode::UpdatePaused, severity, "update paused", reason, &remedy)
}

/// A node whose disk keeps a task from starting or stopping, or holds the volume that a successor needs.
fn blocking_node<'a>(view: &'a Tables, service: &Service) -> Option<(&'a Node, NodeCondition)> {
    let waits_for_volume = |task: &Arc<Task>| {
        task.desired <= TaskState::Running
            && task.node.is_none()
            && affinity::of(view, task).iter().any(|claim| claim.affinity != Affinity::Preferred)
    };
    let holds_up = |task: &Task| {
        let is_settled = task.desired == TaskState::Running && task.status.state == TaskState::Running;
        !is_settled
            || (task.slot != Slot(0) && view.tasks().by_slot(&service.id, task.slot).any(waits_for_volume))
    };

    view.tasks().by_service(&service.id).find_map(|task| {
        let node = view.node(task.node.as_ref()?)?;
        let fault = node.conditions().blocking()?;
        (may_still_run(view, task) && holds_up(task)).then_some((&**node, fault))
    })
}

/// The old task keeps running while its successor is prepared, so no replica is missing.
fn stuck_successor(snapshot: &Snapshot, service: &Service) -> Option<Condition> {
    let task = snapshot.tables.tasks().by_service(&service.id).find(|task| {
        let patience = if task.node.is_none() { SLOW_PLACEMENT } else { SLOW_START };
        task.desired <= TaskState::Running
            && task.status.state < TaskState::Ready
            && task.meta.created_at + patience < snapshot.now
    })?;

    let code = if task.node.is_none() { ProblemCode::TasksUnplaced } else { ProblemCode::ReplicasMissing };
    let reason = if task.status.err.is_empty() { &task.status.message } else { &task.status.err };
    let remedy = format!("Fix the cause, or go back: `swarmctl service rollback {}`", service.name());
    Some(warning(code, "update waits", reason, &remedy))
}

/// Nothing has failed, and still not all replicas run.
fn of_missing_replicas(snapshot: &Snapshot, service: &Service, severity: Severity, state: &str) -> Condition {
    let tasks = || snapshot.tables.tasks().by_service(&service.id);
    let is_late = |since| since + SLOW_START < snapshot.now;
    let has_just_ended =
        |task: &Arc<Task>| task.status.state == TaskState::Complete && !is_late(task.status.since());
    if service.spec.task.restart.condition == RestartCondition::Any
        && by_replica(tasks().filter(|it| has_just_ended(it))).any(|ended| ended.len() > 1)
    {
        return problem(
            ProblemCode::TasksFailing,
            severity,
            "exiting",
            "its program ends by itself, and is restarted",
            &read_logs(service.name()),
        );
    }
    let remedy = format!("See its tasks: `swarmctl service ps --no-trunc {}`", service.name());
    match tasks().find(|task| task.desired <= TaskState::Running && task.status.state < TaskState::Running) {
        Some(task) => {
            let reason = wait_reasons_of(&snapshot.tables, &[task], snapshot.now).remove(&task.id);
            let reason = reason.as_ref().unwrap_or(&task.status.message);
            if is_late(task.meta.created_at) {
                return problem(ProblemCode::ReplicasMissing, severity, state, reason, &remedy);
            }
            explained(Severity::Changing, "starting", reason)
        }
        None if tasks().any(|task| task.status.state == TaskState::Complete) => {
            resting(Rest::Completed, condition(Severity::Idle, "completed"))
        }
        None if is_late(service.meta.updated_at) => problem(
            ProblemCode::ReplicasMissing,
            severity,
            state,
            "some tasks have ended, and are not replaced",
            &remedy,
        ),
        None => condition(Severity::Changing, "starting"),
    }
}

fn current_failure<'a>(
    snapshot: &'a Snapshot,
    service: &Service,
    lacks_replicas: bool,
) -> Option<&'a Arc<Task>> {
    let tables = &snapshot.tables;
    // An update that the user has continued is not judged by the failures that paused it.
    let counted_since = match &service.update_status {
        Some(update) if is_under_way(service) => update.started_at,
        _ => None,
    };
    let failed = || {
        tables
            .tasks()
            .failed(&service.id)
            .filter(|task| task.desired != TaskState::Remove && task.is_current_for(service))
            .filter(|task| counted_since.is_none_or(|start| task.status.since() >= start))
    };
    if let Some(latest) = crash_loop(failed(), snapshot.now) {
        return Some(latest);
    }

    let has_recovered = |failed: &Task| {
        let is_successor = |task: &Arc<Task>| {
            task.service == failed.service
                && task.meta.created_at > failed.meta.created_at
                && (TaskState::Running..=TaskState::Shutdown).contains(&task.status.state)
        };
        match failed.node.as_ref().filter(|_| service.spec.mode.is_global()) {
            Some(node) => tables.tasks().by_node(node).any(is_successor),
            None => tables.tasks().by_slot(&service.id, failed.slot).any(is_successor),
        }
    };
    failed().filter(|task| lacks_replicas && !has_recovered(task)).max_by_key(|task| task.status.since())
}

/// The latest failure of a replica that keeps failing. A power cut fails many replicas, but each only once.
fn crash_loop<'a>(failed: impl Iterator<Item = &'a Arc<Task>>, now: SystemTime) -> Option<&'a Arc<Task>> {
    let recent = failed.filter(|task| task.status.since() + CRASH_LOOP_WINDOW > now);
    let repeated = by_replica(recent).filter(|failures| failures.len() >= CRASH_LOOP_FAILURES);

    let latest = repeated.flatten().max_by_key(|task| task.status.since())?;
    (latest.status.since() + CRASH_LOOP_RECOVERY > now).then_some(latest)
}

/// Groups tasks by their slot, or by their node if the service is global.
fn by_replica<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> impl Iterator<Item = Vec<&'a Arc<Task>>> {
    let mut replicas = BTreeMap::<_, Vec<_>>::new();
    for task in tasks {
        let node = task.node.as_ref().filter(|_| task.slot == Slot(0));
        replicas.entry((task.slot, node)).or_default().push(task);
    }
    replicas.into_values()
}

pub(super) fn read_logs(service: &str) -> String {
    format!("Read its output: `swarmctl service logs {service}`")
}
