//! Rolling updates: decides in which order, and how many at a time, slots get a task of the service's current spec.
//!
//! Nothing is remembered but the service's update status. How far an update has come is derived from the tasks: a slot
//! is *in flight* while its task of the current spec has not run for `delay`; slots whose viable task has another spec
//! are candidates. After another change of the spec other tasks are the candidates, so a newer spec takes over at once.
//!
//! A task of the current spec that ends by itself during the update, soon after it was created, has failed. If a larger
//! part of the slots has failed than allowed, the update pauses or is rolled back, and says why. A rollback that
//! fails only pauses. Otherwise the update no longer waits for the failed slot, and the restart policy decides about its
//! next task. A change of the spec clears the status, which resumes a paused update. A task that waits since all nodes
//! lack a path has failed too.
//!
//! A task that could not get a known version of its image, since the registry was away, has not failed. Its slot stays in
//! flight, and the update continues when the registry is back.
//!
//! An update also fails if it stands still because its new tasks find no node. Replicas that are left without
//! a node after all others were updated do not count: the swarm is too small for them with any spec.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto::model::{
    FailureAction, Service, Task, TaskSpec, TaskState, UpdateOrder, UpdateState, UpdateStatus,
};

use super::rollback::{Cause, with_lost_protections};
use crate::rules::tasks::slot::{SlotId, SlotTasks, cause, finds_no_node, is_alive, is_same_spec};
use crate::rules::tasks::update_state::{PENDING_TIMEOUT, Serving, failed_task, fails_without_node};

/// The same in a start-first update with a limit of replicas per node. Their number depends on this service
/// alone, so more time would hardly help.
const REPLICA_LIMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The progress of the slots that shall run a task.
#[derive(Debug, Default)]
pub(super) struct UpdateProgress<'a> {
    pub(super) candidates: Vec<Candidate<'a>>,
    /// The number of slots whose task of the current spec does not run yet, without those in `retrying`.
    in_flight: usize,
    /// The number of such slots in which an earlier task of the current spec has failed, which was tolerated. They
    /// hold up no others.
    retrying: usize,
    /// The time since which each of the tasks of the current spec runs.
    running_since: Vec<SystemTime>,
    failed: Vec<&'a Task>,
    /// The tasks of the current spec that find no node.
    unplaced: Vec<&'a Task>,
    slots: usize,
    /// The new tasks that do not run yet, and whose predecessors still do.
    pub(super) beside_old: Vec<&'a Task>,
    /// Set while a task of the service stops, which makes room.
    pub(super) is_stopping: bool,
    /// The last change of a task that was told to stop, such as its end. The scheduler needs time to use the room.
    pub(super) room_since: Option<SystemTime>,
}

/// A slot that needs an update.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) id: &'a SlotId,
    pub(super) slot: &'a SlotTasks<'a>,
    /// The viable task of an earlier spec, if there is one.
    pub(super) outdated: Option<&'a Task>,
    /// Set if a task of the current spec has failed there.
    pub(super) has_failed: bool,
}

/// The next steps of the update.
#[derive(Debug, Default)]
pub(super) struct NextSteps<'a> {
    pub(super) replace: Vec<Candidate<'a>>,
    pub(super) status: Option<UpdateStatus>,
    /// The cause, if the update has failed and is rolled back.
    pub(super) roll_back: Option<Cause>,
    pub(super) wake_up: Option<SystemTime>,
    start_first: bool,
}

impl<'a> UpdateProgress<'a> {
    /// Counts a slot, whose viable task of the current spec is `up_to_date`. Returns whether an earlier one has failed
    /// there.
    pub(super) fn count(
        &mut self,
        service: &Service,
        slot: &SlotTasks<'a>,
        up_to_date: Option<&'a Task>,
    ) -> bool {
        self.slots += 1;
        let failed = failed_task(service, slot);
        match up_to_date {
            Some(task) if is_alive(task) => {
                self.running_since.push(task.status.since());
            }
            Some(_) => self.count_starting(failed.is_some()),
            None => {}
        }
        self.unplaced.extend(up_to_date.filter(|task| finds_no_node(task)));
        self.failed.extend(failed);
        failed.is_some()
    }
}

impl UpdateProgress<'_> {
    /// The progress of slots that a plan does not read. `starting` of them have a task of the current spec on its way.
    pub(super) fn of_settled_slots(slots: usize, starting: usize) -> Self {
        Self { slots, in_flight: starting, ..Self::default() }
    }

    fn serving(&self) -> Serving {
        let mut outdated = self.candidates.iter().filter_map(|candidate| candidate.outdated);
        if !self.beside_old.is_empty() || outdated.any(is_alive) {
            Serving::OldTasks
        } else if self.running_since.is_empty() {
            Serving::Nothing
        } else {
            Serving::OnlyNewTasks
        }
    }

    /// Counts a slot whose task of the current spec is about to run.
    pub(super) fn count_starting(&mut self, has_failed: bool) {
        let starting = if has_failed { &mut self.retrying } else { &mut self.in_flight };
        *starting += 1;
    }
}

impl NextSteps<'_> {
    /// Returns whether the old task continues until the new one runs. One that does not run yet is stopped first.
    pub(super) fn starts_first(&self, candidate: &Candidate<'_>) -> bool {
        let may_overlap = |task: &Task| task.status.state == TaskState::Running && !task.has_unnamed_volume();
        self.start_first && candidate.outdated.is_some_and(may_overlap)
    }
}

pub(super) fn plan<'a>(service: &Service, progress: &UpdateProgress<'a>, now: SystemTime) -> NextSteps<'a> {
    let state = service.update_status.as_ref().map_or(UpdateState::Unknown, |status| status.state);
    let start_first = service.update_config().order == UpdateOrder::StartFirst;
    let mut steps = NextSteps { start_first, ..NextSteps::default() };
    match state {
        UpdateState::Paused | UpdateState::RollbackPaused => {}
        UpdateState::Updating | UpdateState::RollbackStarted => {
            if let Some(cause) = too_many_failures(service, progress) {
                fail(service, cause, now, &mut steps);
                return steps;
            }

            if progress.candidates.is_empty() {
                complete(service, progress, now, &mut steps);
            } else {
                choose(service, progress, now, &mut steps);
            }
            if steps.replace.is_empty() && steps.wake_up.is_none() {
                fail_if_stuck(service, progress, now, &mut steps);
            }
        }
        UpdateState::Unknown | UpdateState::Completed | UpdateState::RollbackCompleted => {
            if !progress.candidates.is_empty() || !progress.beside_old.is_empty() {
                steps.status = status(service, UpdateState::Updating, now, "update in progress".into());
                choose(service, progress, now, &mut steps);
            }
        }
    }
    steps
}

/// Plans the update of a global service that matches no node. It has no new task that could fail, so it fails
/// after the time for which such a task would wait.
pub(super) fn plan_without_nodes<'a>(service: &Service, mismatch: &str, now: SystemTime) -> NextSteps<'a> {
    let mut steps = NextSteps::default();
    match &service.update_status {
        None => steps.status = status(service, UpdateState::Updating, now, "update in progress".into()),
        Some(update) if update.state == UpdateState::Updating => {
            let deadline = update.started_at.map_or(now, |started| started + PENDING_TIMEOUT);
            if deadline > now {
                steps.wake_up = Some(deadline);
            } else {
                fail(service, Cause { phrase: format!("since {mismatch}"), task: None }, now, &mut steps);
            }
        }
        Some(_) => {}
    }
    steps
}

/// Puts slots without a running task first, since nothing is lost with them. But those whose task waits for a node
/// while others of the same spec run come last: there is no room, perhaps not for the new task either, and it must not
/// keep the others from the update.
fn sort_for_update(candidates: &mut [Candidate<'_>]) {
    let mut running: Vec<(u64, Arc<TaskSpec>)> = Vec::new();
    for task in candidates.iter().filter_map(|candidate| candidate.outdated) {
        if task.status.state == TaskState::Running && !has_spec_among(&running, task) {
            running.push((task.spec_version, Arc::clone(&task.spec)));
        }
    }
    candidates.sort_by_key(|candidate| match candidate.outdated {
        Some(task) if task.status.state == TaskState::Running => 1,
        Some(task) if task.status.state < TaskState::Assigned && has_spec_among(&running, task) => 2,
        _ => 0,
    });
}

fn has_spec_among(specs: &[(u64, Arc<TaskSpec>)], task: &Task) -> bool {
    specs.iter().any(|(version, spec)| is_same_spec((*version, spec), (task.spec_version, &task.spec)))
}

/// Takes as many candidates as may be in flight, and those where a new task has failed before: see
/// `UpdateProgress::retrying`.
fn choose<'a>(service: &Service, progress: &UpdateProgress<'a>, now: SystemTime, steps: &mut NextSteps<'a>) {
    let config = service.update_config();
    let delays_end = progress.running_since.iter().map(|since| *since + config.delay);
    let delayed: Vec<SystemTime> = delays_end.filter(|at| *at > now).collect();
    let parallelism = if config.parallelism == 0 { u64::MAX } else { config.parallelism };
    let parallelism = usize::try_from(parallelism).unwrap_or(usize::MAX);
    let (failed, mut candidates): (Vec<_>, Vec<_>) =
        progress.candidates.iter().copied().partition(|candidate| candidate.has_failed);
    sort_for_update(&mut candidates);
    candidates.truncate(parallelism.saturating_sub(progress.in_flight + delayed.len()));
    steps.replace = [candidates, failed].concat();
    steps.wake_up = delayed.into_iter().min();
}

/// Completes the update once every task has run for the monitored time.
fn complete(service: &Service, progress: &UpdateProgress<'_>, now: SystemTime, steps: &mut NextSteps<'_>) {
    let monitored_until =
        progress.running_since.iter().map(|since| *since + service.update_config().monitor).max();
    if progress.in_flight + progress.retrying > 0 {
        return;
    }
    match monitored_until {
        Some(at) if at > now => steps.wake_up = Some(at),
        _ => steps.status = status(service, UpdateState::Completed, now, "update completed".into()),
    }
}

/// Ends the update as its failure action says.
fn fail(service: &Service, cause: Cause, now: SystemTime, steps: &mut NextSteps<'_>) {
    if service.update_config().failure_action == FailureAction::Rollback && !service.is_rolling_back() {
        steps.roll_back = Some(cause);
    } else {
        let paused =
            status(service, UpdateState::Paused, now, format!("{} paused {}", kind(service), cause.phrase));
        steps.status = paused.map(|status| UpdateStatus { failed_task: cause.task, ..status });
    }
}

/// The cause of the update's failure, if more slots have failed than allowed.
fn too_many_failures(service: &Service, progress: &UpdateProgress<'_>) -> Option<Cause> {
    let config = service.update_config();
    let last = progress.failed.last()?;
    let ratio = progress.failed.len() as f64 / progress.slots.max(1) as f64;
    if config.failure_action == FailureAction::Continue || ratio <= f64::from(config.max_failure_ratio) {
        return None;
    }

    let phrase = format!("due to failure or early termination of task {}: {}", last.id, cause(last));
    Some(Cause { phrase, task: Some(last.id.clone()) })
}

/// Fails the update once all its new tasks have waited too long for a node, and no old task makes room.
fn fail_if_stuck(
    service: &Service,
    progress: &UpdateProgress<'_>,
    now: SystemTime,
    steps: &mut NextSteps<'_>,
) {
    let Some(task) = progress.unplaced.iter().max_by_key(|task| task.meta.created_at) else { return };
    let is_moving = progress.is_stopping || progress.in_flight + progress.retrying > progress.unplaced.len();
    if is_moving || !fails_without_node(service, progress.serving()) {
        return;
    }

    let started = service.update_status.as_ref().and_then(|status| status.started_at);
    let since = started.into_iter().chain(progress.room_since).fold(task.meta.created_at, SystemTime::max);
    let overlaps = steps.start_first && !progress.beside_old.is_empty();
    let is_limited = overlaps && service.spec.task.placement.max_replicas > 0;
    let deadline = since + if is_limited { REPLICA_LIMIT_TIMEOUT } else { PENDING_TIMEOUT };

    if deadline > now {
        steps.wake_up = Some(deadline);
        return;
    }

    let phrase = if overlaps {
        no_room_for_both(task)
    } else {
        format!("since task {} finds no node: {}", task.id, task.status.err)
    };
    fail(service, Cause { phrase, task: Some(task.id.clone()) }, now, steps);
}

fn no_room_for_both(task: &Task) -> String {
    let room = match task.spec.placement.max_replicas {
        0 => "free what the task lacks".to_owned(),
        limit => format!("allow one more replica on a node with --replicas-max-per-node {}", limit + 1),
    };
    format!(
        "since task {} finds no node while the task that it replaces runs: {}; stop that one first \
         with --update-order stop-first, or {room}",
        task.id, task.status.err
    )
}

fn kind(service: &Service) -> &'static str {
    if service.is_rolling_back() { "rollback" } else { "update" }
}

fn status(service: &Service, state: UpdateState, now: SystemTime, message: String) -> Option<UpdateStatus> {
    let (started_at, state, message) = match (state, service.update_status.as_ref()) {
        (UpdateState::Updating, _) | (_, None) => (Some(now), state, message),
        (UpdateState::Paused, Some(before)) if service.is_rolling_back() => {
            (before.started_at, UpdateState::RollbackPaused, with_lost_protections(message, service))
        }
        // The status keeps saying why the update was taken back.
        (UpdateState::Completed, Some(before))
            if before.is_automatic_rollback && service.is_rolling_back() =>
        {
            let state = UpdateState::RollbackCompleted;
            return Some(UpdateStatus { state, completed_at: Some(now), ..UpdateStatus::clone(before) });
        }
        (UpdateState::Completed, Some(before)) if service.is_rolling_back() => {
            (before.started_at, UpdateState::RollbackCompleted, "rollback completed".into())
        }
        (_, Some(before)) => (before.started_at, state, message),
    };
    let is_completed = matches!(state, UpdateState::Completed | UpdateState::RollbackCompleted);
    Some(UpdateStatus {
        state,
        started_at,
        completed_at: is_completed.then_some(now),
        message,
        ..UpdateStatus::default()
    })
}
