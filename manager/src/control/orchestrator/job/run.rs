//! Plans one run of a job: which slots get a task, which tasks may start, and whether the run has ended.
//!
//! A task is created with the desired state Ready, and *released* to run when its node has prepared it. Until then it
//! cannot have started, and can be replaced like any task. Afterwards only its end tells what it has done, so its slot
//! waits for that end even if the node is down.
//!
//! Invariant: a slot never has two released tasks that have not ended, and gets no task after one has completed. The
//! last task of a slot decides, and the reaper keeps it.

use std::time::SystemTime;

use proto::model::{Availability, JobState, JobStatus, Task, TaskState};

use super::{end, task_id};
use crate::control::orchestrator::Action;
use crate::control::orchestrator::service_plan::ServicePlan;
use crate::rules::availability::accepts_tasks;
use crate::rules::tasks::job::{BegunSlot, Progress, Run};
use crate::rules::tasks::slot::{SlotId, cause, is_viable, room_for_slots};
use crate::rules::tasks::{dependencies, restart};

/// Returns the plan, and the status of the run after it.
pub(super) fn plan(run: &Run<'_>, now: SystemTime) -> (ServicePlan, JobStatus) {
    let mut plan = ServicePlan::default();
    end_history(run, &mut plan);

    let next_slots = run.next_slots(room_for_slots(run.view, run.service));
    let has_ended = run.status.state == JobState::Running && next_slots.is_empty() && run.open_slots() == 0;

    let unmet = dependencies::unmet(run.view, run.service, now).filter(|_| run.open_slots() > 0);
    if let Some(at) = unmet.as_ref().and_then(|unmet| unmet.until) {
        plan.wake_up_at(at);
    }

    let may_release = run.stopping_task().is_none() && unmet.is_none();
    for (id, slot) in &run.begun {
        let goes_on = plan_slot(run, id, slot, may_release, now, &mut plan) && !has_ended;
        let over = slot.tasks.live().filter(|task| !goes_on || task.id != slot.last.id);
        over.for_each(|task| end(task, &mut plan));
    }
    next_slots.iter().for_each(|id| create(run, id, None, &mut plan));

    let status = if has_ended { final_status(run, now) } else { run.status.clone() };
    (plan, status)
}

/// Returns whether the last task of the slot goes on.
fn plan_slot(
    run: &Run<'_>,
    id: &SlotId,
    slot: &BegunSlot<'_>,
    may_release: bool,
    now: SystemTime,
    plan: &mut ServicePlan,
) -> bool {
    let last = slot.last;
    match slot.progress {
        Progress::Held if is_viable(run.view, last) => {
            if may_release && last.status.state >= TaskState::Ready && has_consent(run, last) {
                plan.raise_desired_state(last, TaskState::Running);
            }
            true
        }
        // The task is stopped only together with the creation of the next: as the last one, it would count as
        // released. A global job's task waits for its node.
        Progress::Held if run.service.spec.mode.is_global() => true,
        Progress::Held => {
            create(run, id, Some(last), plan);
            false
        }
        Progress::Released => {
            !run.node_of(last).is_some_and(|node| node.availability() == Availability::Drain)
        }
        Progress::Retry => {
            match restart::end_of_delay(&slot.tasks).filter(|at| *at > now) {
                Some(at) => plan.wake_up_at(at),
                None => create(run, id, Some(last), plan),
            }
            false
        }
        Progress::GivenUp => {
            plan.say_if_given_up(&slot.tasks, &run.service.spec.task.restart);
            false
        }
        Progress::Complete => false,
        // It is stopped when the run ends: before that, it would count as released.
        Progress::Dropped => true,
    }
}

/// A one-off task starts only when its client is ready for the output.
fn has_consent(run: &Run<'_>, task: &Task) -> bool {
    run.service.one_off.as_ref().is_none_or(|one_off| one_off.released_task.as_ref() == Some(&task.id))
}

fn create(run: &Run<'_>, slot: &SlotId, previous: Option<&Task>, plan: &mut ServicePlan) {
    if matches!(slot, SlotId::Node(id) if !run.view.node(id).is_some_and(|node| accepts_tasks(run.view, node)))
    {
        return;
    }
    plan.actions.push(Action::CreateJobTask {
        service: run.service.id.clone(),
        spec_version: run.service.spec_version,
        iteration: run.status.iteration,
        slot: slot.clone(),
        id: task_id(run.service, run.status.iteration, slot, previous),
    });
}

/// Stops the tasks of other runs. The reaper keeps the last task of a slot, so a slot that is gone is
/// emptied here.
fn end_history(run: &Run<'_>, plan: &mut ServicePlan) {
    for (id, slot) in &run.history {
        let is_gone = |task: &Task| match id {
            SlotId::Node(node) => run.view.node(node).is_none(),
            SlotId::Number(_) => task.job_iteration != run.status.iteration && !run.has_slot(id),
        };
        for task in &slot.tasks {
            if is_gone(task) {
                plan.raise_desired_state(task, TaskState::Remove);
            } else if task.desired <= TaskState::Running {
                end(task, plan);
            }
        }
    }
}

fn final_status(run: &Run<'_>, now: SystemTime) -> JobStatus {
    let find = |progress| run.begun.values().find(|slot| slot.progress == progress);
    let message = match find(Progress::GivenUp) {
        Some(BegunSlot { last, .. }) if last.status.state == TaskState::Orphaned => {
            format!("job failed since task {} was lost with its node: it may have completed or not", last.id)
        }
        Some(BegunSlot { last, .. }) => {
            format!("job failed due to failure of task {}: {}", last.id, cause(last))
        }
        // A wrong constraint must not look like work that was done.
        None if run.service.spec.mode.is_global() && find(Progress::Complete).is_none() => {
            "job failed since no available node meets its constraints and has its platform".into()
        }
        None => {
            return JobStatus {
                state: JobState::Complete,
                has_completed: true,
                completed_at: Some(now),
                last_failure: String::new(),
                failed_task: None,
                ..run.status.clone()
            };
        }
    };

    run.status.failed(message, find(Progress::GivenUp).map(|slot| slot.last.id.clone()))
}
