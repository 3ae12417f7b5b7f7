//! Plans one run of a job: which slots get a task, which tasks may start, and whether the run has ended.
//!
//! A task is created with the desired state Ready, and *released* to run when its node has prepared it. Until then it
//! cannot have started, and can be replaced like any task. Afterwards only its end tells what it has done, so its slot
//! waits for that end even if the node is down.
//!
//! Invariant: a slot never has two released tasks that have not ended, and gets no task after one has completed. The
//! last task of a slot decides, and the reaper keeps it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{
    Availability, JobState, JobStatus, Mode, Node, NodeState, RestartCondition, RestartPolicy, Service, Slot,
    Task, TaskState,
};
use raft_store::Tables;

use super::{end, has_completed, task_id};
use crate::loops::orchestrator::Action;
use crate::loops::orchestrator::service_plan::ServicePlan;
use crate::objects::placement::accepts_tasks;
use crate::tasks::slot::{SlotId, SlotTasks, cause, group, is_viable, may_still_run, room_for_slots};
use crate::tasks::{dependencies, global, restart, wait_phrase};

pub(super) struct Run<'a> {
    view: &'a Tables,
    service: &'a Service,
    status: JobStatus,
    /// The slots that have a task of this run, while it lasts.
    begun: BTreeMap<SlotId, BegunSlot<'a>>,
    /// The tasks of runs that have ended or were replaced.
    history: BTreeMap<SlotId, SlotTasks<'a>>,
}

struct BegunSlot<'a> {
    tasks: SlotTasks<'a>,
    last: &'a Task,
    progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The last task is not released yet.
    Held,
    /// The last task may run.
    Released,
    /// The last task has ended, and another one follows.
    Retry,
    Complete,
    GivenUp,
    /// The slot needs a task and gets none: its node no longer fits, or the job has fewer replicas now.
    Dropped,
}

impl<'a> Run<'a> {
    pub(super) fn of(view: &'a Tables, service: &'a Service, status: &JobStatus) -> Self {
        let is_present =
            |task: &&Task| status.state == JobState::Running && task.job_iteration == status.iteration;
        let (present, history): (Vec<&Task>, Vec<&Task>) =
            view.tasks_by_service(&service.id).map(|task| &**task).partition(is_present);
        let history = group(service, history);
        let mut run = Self { view, service, status: status.clone(), begun: BTreeMap::new(), history };
        for (id, tasks) in group(service, present) {
            let Some(last) = tasks.not_removed().next_back() else { continue };
            let progress = match progress(&tasks, last, &service.spec.task.restart) {
                Progress::Held | Progress::Retry if !run.has_slot(&id) => Progress::Dropped,
                progress => progress,
            };
            run.begun.insert(id, BegunSlot { tasks, last, progress });
        }
        run
    }

    pub(super) fn desired_tasks(&self) -> usize {
        self.open_slots() + self.next_slots(usize::MAX).len()
    }

    /// Returns the plan, and the status of the run after it.
    pub(super) fn plan(self, now: SystemTime) -> (ServicePlan, JobStatus) {
        let mut plan = ServicePlan::default();
        self.end_history(&mut plan);
        let next_slots = self.next_slots(room_for_slots(self.view, self.service));
        let has_ended =
            self.status.state == JobState::Running && next_slots.is_empty() && self.open_slots() == 0;
        let unmet = dependencies::unmet(self.view, self.service, now).filter(|_| self.open_slots() > 0);
        unmet.as_ref().and_then(|unmet| unmet.until).into_iter().for_each(|at| plan.wake_up_at(at));
        let may_release = self.stopping_task().is_none() && unmet.is_none();
        for (id, slot) in &self.begun {
            let goes_on = self.plan_slot(id, slot, may_release, now, &mut plan) && !has_ended;
            let over = slot.tasks.live().filter(|task| !goes_on || task.id != slot.last.id);
            over.for_each(|task| end(task, &mut plan));
        }
        next_slots.iter().for_each(|id| self.create(id, None, &mut plan));
        let status = if has_ended { self.final_status(now) } else { self.status };
        (plan, status)
    }

    pub(super) fn wait_reasons(&self, now: SystemTime) -> Vec<(&'a Task, String)> {
        let stopping = self.stopping_task();
        let unmet = dependencies::unmet(self.view, self.service, now).map(|unmet| unmet.phrase);
        let reason = |slot: &BegunSlot<'a>| match slot.progress {
            Progress::Held => unmet.clone().or_else(|| wait_phrase::for_stop(self.view, stopping?)),
            Progress::Released => match self.node_of(slot.last)? {
                node if node.status.state == NodeState::Down => Some(format!(
                    "for node {0}, which is down and may still run it: start the node, or give it up with \
                     \"swarmctl node rm {0}\"",
                    node.hostname()
                )),
                _ => wait_phrase::for_node(self.view, slot.last),
            },
            Progress::Retry => wait_phrase::for_restart(restart::end_of_delay(&slot.tasks)?, now),
            Progress::Complete | Progress::GivenUp | Progress::Dropped => None,
        };
        self.begun.values().filter_map(|slot| Some((slot.last, reason(slot)?))).collect()
    }

    /// Returns whether the last task of the slot goes on.
    fn plan_slot(
        &self,
        id: &SlotId,
        slot: &BegunSlot<'a>,
        may_release: bool,
        now: SystemTime,
        plan: &mut ServicePlan,
    ) -> bool {
        let last = slot.last;
        match slot.progress {
            Progress::Held if is_viable(self.view, last) => {
                if may_release && last.status.state >= TaskState::Ready && self.has_consent(last) {
                    plan.raise_desired_state(last, TaskState::Running);
                }
                true
            }
            // The task is stopped only together with the creation of the next: as the last one, it would count as
            // released. That of a global job waits for its node.
            Progress::Held if self.service.spec.mode.is_global() => true,
            Progress::Held => {
                self.create(id, Some(last), plan);
                false
            }
            Progress::Released => {
                !self.node_of(last).is_some_and(|node| node.availability() == Availability::Drain)
            }
            Progress::Retry => {
                match restart::end_of_delay(&slot.tasks).filter(|at| *at > now) {
                    Some(at) => plan.wake_up_at(at),
                    None => self.create(id, Some(last), plan),
                }
                false
            }
            Progress::GivenUp => {
                plan.say_if_given_up(&slot.tasks, &self.service.spec.task.restart);
                false
            }
            Progress::Complete => false,
            // It is stopped when the run ends: before that, it would count as released.
            Progress::Dropped => true,
        }
    }

    /// A one-off task starts only when its client is ready for the output.
    fn has_consent(&self, task: &Task) -> bool {
        self.service.one_off.as_ref().is_none_or(|one_off| one_off.released_task.as_ref() == Some(&task.id))
    }

    fn create(&self, slot: &SlotId, previous: Option<&Task>, plan: &mut ServicePlan) {
        if matches!(slot, SlotId::Node(id) if !self.view.node(id).is_some_and(|node| accepts_tasks(self.view, node)))
        {
            return;
        }
        plan.actions.push(Action::CreateJobTask {
            service: self.service.id.clone(),
            spec_version: self.service.spec_version,
            iteration: self.status.iteration,
            slot: slot.clone(),
            id: task_id(self.service, self.status.iteration, slot, previous),
        });
    }

    /// Stops the tasks of other runs. The reaper keeps the last task of a slot, so those of slots that are gone are
    /// removed here.
    fn end_history(&self, plan: &mut ServicePlan) {
        for (id, slot) in &self.history {
            let is_gone = |task: &Task| match id {
                SlotId::Node(node) => self.view.node(node).is_none(),
                SlotId::Number(_) => task.job_iteration != self.status.iteration && !self.has_slot(id),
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

    /// A task of an earlier run for whose end those of this run wait.
    fn stopping_task(&self) -> Option<&'a Task> {
        let mut tasks = self.history.values().flat_map(|slot| slot.tasks.iter().copied());
        tasks.find(|task| may_still_run(self.view, task))
    }

    fn has_slot(&self, id: &SlotId) -> bool {
        match (id, self.service.spec.mode) {
            (SlotId::Number(slot), Mode::ReplicatedJob { completions, .. }) => slot.0 <= completions,
            (SlotId::Node(node), _) => {
                self.view.node(node).is_some_and(|node| global::fits_job(node, self.service))
            }
            (SlotId::Number(_), _) => false,
        }
    }

    /// A slot that waits for its restart counts, so that it finds room among the concurrent tasks.
    fn open_slots(&self) -> usize {
        let is_open = |progress| matches!(progress, Progress::Held | Progress::Released | Progress::Retry);
        self.begun.values().filter(|slot| is_open(slot.progress)).count()
    }

    /// The slots whose first task is due, `room` of them at most unless the job is global.
    fn next_slots(&self, room: usize) -> Vec<SlotId> {
        if self.status.state != JobState::Running {
            return Vec::new();
        }
        let is_due = |id: &SlotId| !self.begun.contains_key(id) && self.has_slot(id);
        let Mode::ReplicatedJob { max_concurrent, completions } = self.service.spec.mode else {
            return self.view.nodes().map(|node| SlotId::Node(node.id.clone())).filter(is_due).collect();
        };
        let limit = usize::try_from(max_concurrent).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let due = (1..=completions).map(|number| SlotId::Number(Slot(number))).filter(is_due);
        due.take(limit.saturating_sub(self.open_slots()).min(room)).collect()
    }

    fn final_status(self, now: SystemTime) -> JobStatus {
        let find = |progress| self.begun.values().find(|slot| slot.progress == progress);
        let message = match find(Progress::GivenUp) {
            Some(BegunSlot { last, .. }) if last.status.state == TaskState::Orphaned => {
                format!(
                    "job failed since task {} was lost with its node: it may have completed or not",
                    last.id
                )
            }
            Some(BegunSlot { last, .. }) => {
                format!("job failed due to failure of task {}: {}", last.id, cause(last))
            }
            // A wrong constraint must not look like work that was done.
            None if self.service.spec.mode.is_global() && find(Progress::Complete).is_none() => {
                "job failed since no available node meets its constraints and has its platform".into()
            }
            None => {
                return JobStatus {
                    state: JobState::Complete,
                    has_completed: true,
                    completed_at: Some(now),
                    last_failure: String::new(),
                    ..self.status
                };
            }
        };
        JobStatus { state: JobState::Failed, last_failure: message.clone(), message, ..self.status }
    }

    fn node_of(&self, task: &Task) -> Option<&'a Node> {
        self.view.node(task.node.as_ref()?).map(|node| &**node)
    }
}

fn progress(slot: &SlotTasks<'_>, last: &Task, policy: &RestartPolicy) -> Progress {
    let was_released = last.desired > TaskState::Ready;
    match last.status.state {
        _ if slot.not_removed().any(has_completed) => Progress::Complete,
        state if !state.is_terminal() && was_released => Progress::Released,
        state if !state.is_terminal() => Progress::Held,
        TaskState::Orphaned if was_released && policy.condition == RestartCondition::None => {
            Progress::GivenUp
        }
        _ if restart::is_allowed(slot, policy) => Progress::Retry,
        _ => Progress::GivenUp,
    }
}
