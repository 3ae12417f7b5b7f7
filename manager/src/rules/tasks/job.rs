//! Reads how far a run of a job has come: which slots are complete, which are open, and what they wait for.
//!
//! A job's task is *held* until its node has prepared it, and is then *released* to run. The orchestrator
//! takes these steps.

use std::collections::BTreeMap;
use std::time::SystemTime;

use proto::model::{
    JobState, JobStatus, Mode, Node, NodeState, RestartCondition, RestartPolicy, Service, Slot, Task,
    TaskState,
};
use raft_store::Tables;

use super::slot::{SlotId, SlotTasks, group, may_still_run};
use super::status::job_status;
use super::{dependencies, global, restart, wait_phrase};
use crate::rules::volumes::holds;

/// Returns the number of tasks that should run now.
pub(crate) fn desired_tasks(view: &Tables, service: &Service) -> usize {
    Run::of(view, service, &job_status(service)).desired_tasks()
}

/// Returns what the tasks of the present run wait for.
pub(crate) fn wait_reasons<'a>(
    view: &'a Tables,
    service: &'a Service,
    now: SystemTime,
) -> Vec<(&'a Task, String)> {
    Run::of(view, service, &job_status(service)).wait_reasons(now)
}

/// Returns whether the task of a job has ended with exit code 0. The desired state keeps that even if a node which has
/// lost its files reports the task as shut down later.
pub(crate) fn has_completed(task: &Task) -> bool {
    task.job_iteration > 0
        && (task.status.state == TaskState::Complete || task.desired == TaskState::Complete)
}

/// Returns a task of the present run that may be at work.
pub(crate) fn working_task<'a>(view: &'a Tables, service: &Service) -> Option<&'a Task> {
    let run = service.job_status.as_ref().filter(|run| run.state == JobState::Running)?;
    let mut tasks = view.tasks().by_service(&service.id).map(|task| &**task);
    tasks.find(|task| {
        task.job_iteration == run.iteration && task.desired == TaskState::Running && may_still_run(view, task)
    })
}

/// Returns the status of a run that the managers cut short. It blames a task whose output may tell why it took so long.
pub(crate) fn stopped_run(view: &Tables, service: &Service, run: &JobStatus, message: String) -> JobStatus {
    run.failed(message, working_task(view, service).map(|task| task.id.clone()))
}

pub(crate) struct Run<'a> {
    pub view: &'a Tables,
    pub service: &'a Service,
    pub status: JobStatus,
    /// The slots that have a task of this run, while it lasts.
    pub begun: BTreeMap<SlotId, BegunSlot<'a>>,
    /// The tasks of runs that have ended or were replaced.
    pub history: BTreeMap<SlotId, SlotTasks<'a>>,
}

pub(crate) struct BegunSlot<'a> {
    pub tasks: SlotTasks<'a>,
    pub last: &'a Task,
    pub progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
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
    pub(crate) fn of(view: &'a Tables, service: &'a Service, status: &JobStatus) -> Self {
        let is_present =
            |task: &&Task| status.state == JobState::Running && task.job_iteration == status.iteration;
        let (present, history): (Vec<&Task>, Vec<&Task>) =
            view.tasks().by_service(&service.id).map(|task| &**task).partition(is_present);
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

    fn desired_tasks(&self) -> usize {
        self.open_slots() + self.next_slots(usize::MAX).len()
    }

    fn wait_reasons(&self, now: SystemTime) -> Vec<(&'a Task, String)> {
        let stopping = self.stopping_task();
        let unmet = dependencies::unmet(self.view, self.service, now).map(|unmet| unmet.phrase);
        let reason = |slot: &BegunSlot<'a>| match slot.progress {
            Progress::Held => holds::wait_phrase(self.view, slot.last)
                .or_else(|| unmet.clone())
                .or_else(|| wait_phrase::for_stop(self.view, stopping?)),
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

    /// A task of an earlier run that must end before this run starts any.
    pub(crate) fn stopping_task(&self) -> Option<&'a Task> {
        let mut tasks = self.history.values().flat_map(|slot| slot.tasks.iter().copied());
        tasks.find(|task| may_still_run(self.view, task))
    }

    pub(crate) fn has_slot(&self, id: &SlotId) -> bool {
        match (id, self.service.spec.mode) {
            (SlotId::Number(slot), Mode::ReplicatedJob { completions, .. }) => slot.0 <= completions,
            (SlotId::Node(node), _) => {
                self.view.node(node).is_some_and(|node| global::fits_job(self.view, node, self.service))
            }
            (SlotId::Number(_), _) => false,
        }
    }

    /// A slot that waits for its restart counts, so that it finds room among the concurrent tasks.
    pub(crate) fn open_slots(&self) -> usize {
        let is_open = |progress| matches!(progress, Progress::Held | Progress::Released | Progress::Retry);
        self.begun.values().filter(|slot| is_open(slot.progress)).count()
    }

    /// The slots whose first task is due, `room` of them at most unless the job is global.
    pub(crate) fn next_slots(&self, room: usize) -> Vec<SlotId> {
        if self.status.state != JobState::Running {
            return Vec::new();
        }
        let is_due = |id: &SlotId| !self.begun.contains_key(id) && self.has_slot(id);
        let Mode::ReplicatedJob { max_concurrent, completions } = self.service.spec.mode else {
            return self
                .view
                .nodes()
                .iter()
                .map(|node| SlotId::Node(node.id.clone()))
                .filter(is_due)
                .collect();
        };
        let limit = usize::try_from(max_concurrent).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let due = (1..=completions).map(|number| SlotId::Number(Slot(number))).filter(is_due);
        due.take(limit.saturating_sub(self.open_slots()).min(room)).collect()
    }

    pub(crate) fn node_of(&self, task: &Task) -> Option<&'a Node> {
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
