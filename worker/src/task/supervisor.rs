//! Keeps one runner for each task of this node.
//!
//! The supervisor decides which tasks there are: those of the last complete set that a manager has sent, with the
//! changes since. Until a manager has sent a set, they are the saved tasks whose containers exist. What a task does is
//! left to its runner.
//!
//! Invariant: no task has two runners, and a runner ends only when nothing is left of its task or the machine
//! shuts down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use engine::runtime::ContainerState;
use proto::model::{ServiceId, TaskId, TaskState, TaskStatus};
use proto::{wire, with_causes};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::adopt::{self, Adoption, ReportedStatus};
use super::assigned::{AssignedTask, Goal};
use super::data::DataChange;
use super::runner::{Runner, RunnerContext};
use super::step::{Container, Progress};
use crate::database::Change;
use crate::task_network::sandbox_key;

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(100), Duration::from_millis(2500));
/// Attempts to remove a container that belongs to no task.
const STRAY_ATTEMPTS: u32 = 5;

pub enum Instruction {
    /// All tasks that are assigned to this node. The manager sends their data again, with the set or after it.
    Complete {
        tasks: Vec<wire::Task>,
        data: Vec<DataChange>,
    },
    Difference {
        update: Vec<wire::Task>,
        remove: Vec<TaskId>,
        data: Vec<DataChange>,
    },
    /// Stops all tasks. Later assignments are ignored.
    StopAll,
    /// Stops all tasks like `StopAll`, and answers when their containers and networks are gone.
    EndAll(oneshot::Sender<()>),
    /// Removes all tasks, and answers when nothing is left of them.
    RemoveAll(oneshot::Sender<()>),
}

/// The tasks of this node, with their services.
pub type LocalTasks = BTreeMap<TaskId, ServiceId>;

pub struct Supervisor {
    context: RunnerContext,
    /// The tasks that have a runner.
    goals: BTreeMap<TaskId, watch::Sender<Goal>>,
    /// Each runner returns its task. The removal of strays, which returns none, runs among them.
    runners: JoinSet<Option<TaskId>>,
    /// Saved tasks that wait until a manager confirms them.
    unconfirmed: BTreeMap<TaskId, (AssignedTask, Progress)>,
    /// Containers that belong to no task, as far as this node knows.
    strays: BTreeMap<String, ContainerState>,
    /// Tasks that were assigned again while their runner still removes them.
    reassigned: BTreeMap<TaskId, Box<wire::Task>>,
    /// Invalid tasks, which were reported as rejected.
    rejected: BTreeSet<TaskId>,
    /// A manager has sent a complete set.
    is_confirmed: bool,
    /// The node leaves the swarm, or its machine shuts down.
    is_leaving: bool,
    /// Gets the answer to [`Instruction::EndAll`] or [`Instruction::RemoveAll`].
    no_runners: Option<oneshot::Sender<()>>,
    local_tasks: watch::Sender<LocalTasks>,
}

impl Supervisor {
    pub fn new(context: RunnerContext, local_tasks: watch::Sender<LocalTasks>) -> Self {
        Self {
            context,
            goals: BTreeMap::new(),
            runners: JoinSet::new(),
            unconfirmed: BTreeMap::new(),
            strays: BTreeMap::new(),
            reassigned: BTreeMap::new(),
            rejected: BTreeSet::new(),
            is_confirmed: false,
            is_leaving: false,
            no_runners: None,
            local_tasks,
        }
    }

    /// Adopts the `saved` tasks, signals that by `adopted`, and then follows instructions until `stop`. Containers stay
    /// as they are.
    pub async fn run(
        mut self,
        saved: Vec<(wire::Task, Option<wire::TaskStatus>)>,
        mut instructions: mpsc::Receiver<Instruction>,
        adopted: oneshot::Sender<()>,
        stop: CancellationToken,
    ) {
        let work = async {
            self.adopt(saved).await;
            self.context.gate.adopted.cancel();
            // The receiver may be gone.
            let _ = adopted.send(());
            loop {
                self.answer_without_runners();
                tokio::select! {
                    instruction = instructions.recv() => match instruction {
                        Some(instruction) => self.follow(instruction).await,
                        None => return,
                    },
                    Some(ended) = self.runners.join_next() => self.finish(ended).await,
                }
            }
        };
        let _ = stop.run_until_cancelled(work).await;
        self.runners.shutdown().await;
    }

    async fn adopt(&mut self, saved: Vec<(wire::Task, Option<wire::TaskStatus>)>) {
        for (task, status) in &saved {
            // The managers may not know yet that the task has ended.
            if let Some(Ok(status)) = status.clone().map(TaskStatus::try_from)
                && status.state.is_terminal()
            {
                self.context.statuses.report(&task.id.as_str().into(), status);
            }
        }
        let containers = self.list_containers().await;
        let Adoption { started, unconfirmed, strays } =
            adopt::plan(saved, containers, &self.context.node.boot_id);
        (self.unconfirmed, self.strays) = (unconfirmed, strays);
        // All networks are adopted first, so that no runner removes a network that another task uses.
        for (assigned, progress) in &started {
            self.adopt_network(assigned, progress);
        }
        self.context.networks.wait_for_manager();
        tracing::info!(
            tasks = started.len(),
            unconfirmed = self.unconfirmed.len(),
            "adopted the saved tasks"
        );
        for (assigned, progress) in started {
            let goal = assigned.goal();
            self.start(assigned, progress, goal);
        }
    }

    /// Lists the containers of this node, as soon as the runtime answers.
    async fn list_containers(&self) -> Vec<ContainerState> {
        let mut pauses = RETRY.build();
        loop {
            match self.context.containers.list().await {
                Ok(containers) => return containers,
                Err(error) => {
                    tracing::warn!(error = with_causes(&error), "cannot list containers");
                    backoff::sleep(&mut pauses).await;
                }
            }
        }
    }

    async fn follow(&mut self, instruction: Instruction) {
        match instruction {
            Instruction::Complete { .. } | Instruction::Difference { .. } if self.is_leaving => {}
            Instruction::Complete { tasks, data } => {
                // New runners take their share of the earlier data first.
                self.replace_all(tasks).await;
                self.context.data.clear();
                self.context.data.apply(data);
            }
            Instruction::Difference { update, remove, data } => {
                self.context.data.apply(data);
                self.assign(update).await;
                for task in &remove {
                    self.remove(task);
                }
            }
            Instruction::StopAll => self.stop_all(),
            Instruction::EndAll(all_ended) => {
                self.stop_all();
                self.reassigned.clear();
                self.context.shutdown.cancel();
                self.no_runners = Some(all_ended);
                self.remove_strays();
            }
            Instruction::RemoveAll(all_removed) => {
                self.is_leaving = true;
                self.context.draining.cancel();
                self.no_runners = Some(all_removed);
                self.remove_all_but(&BTreeSet::new());
                self.remove_strays();
            }
        }
    }

    fn stop_all(&mut self) {
        self.is_leaving = true;
        self.context.draining.cancel();
        self.goals.values().for_each(|goal| goal.send_modify(|goal| goal.stop = true));
    }

    async fn replace_all(&mut self, tasks: Vec<wire::Task>) {
        let assigned: BTreeSet<TaskId> = tasks.iter().map(|task| task.id.as_str().into()).collect();
        for task in &tasks {
            let known = task.status.as_ref().map_or(TaskState::New, |status| status.state().into());
            let id = task.id.as_str().into();
            self.context.statuses.resend_if_behind(&id, known);
            if !known.is_terminal() {
                self.context.statuses.resend_kept_data(&id);
            }
        }
        self.assign(tasks).await;
        self.remove_all_but(&assigned);
        if !self.is_confirmed {
            self.is_confirmed = true;
            self.remove_strays();
        }
    }

    fn remove_all_but(&mut self, assigned: &BTreeSet<TaskId>) {
        let present = self.goals.keys().chain(self.unconfirmed.keys()).chain(&self.rejected);
        let others: Vec<TaskId> = present.filter(|task| !assigned.contains(*task)).cloned().collect();
        for task in &others {
            self.remove(task);
        }
    }

    fn remove(&mut self, task: &TaskId) {
        self.reassigned.remove(task);
        if self.rejected.remove(task) {
            self.context.statuses.remove(task);
        }
        if let Some(goal) = self.goals.get(task) {
            goal.send_modify(|goal| goal.remove = true);
        } else if let Some((assigned, progress)) = self.unconfirmed.remove(task) {
            self.start(assigned, progress, Goal { remove: true, ..Goal::default() });
        }
    }

    async fn assign(&mut self, tasks: Vec<wire::Task>) {
        let mut changes = Vec::new();
        let mut new = Vec::new();
        for task in tasks {
            let id = TaskId::from(task.id.as_str());
            match self.goals.get(&id) {
                Some(goal) if goal.borrow().remove => {
                    self.reassigned.insert(id, Box::new(task));
                }
                Some(goal) if set_goal(goal, Goal::from_wire(&task)) => {
                    changes.push(Change::Task(Box::new(task)));
                }
                Some(_) => {}
                None => match AssignedTask::try_from(task.clone()) {
                    Ok(assigned) => {
                        new.push(assigned);
                        changes.push(Change::Task(Box::new(task)));
                    }
                    Err(error) => self.reject(&task, &error),
                },
            }
        }
        for assigned in new {
            self.start_assigned(assigned);
        }
        // The runners prepare their tasks meanwhile. If a task is not saved, the next complete set of a manager
        // accounts for its container.
        if let Err(error) = self.context.database.write(changes).await {
            tracing::error!(error = with_causes(&error), "cannot save the assigned tasks");
        }
    }

    /// Starts the runner of a task that this process or an earlier one may have begun before.
    fn start_assigned(&mut self, assigned: AssignedTask) {
        let id = assigned.id();
        let container = self.strays.remove(id.as_str());
        let reported = ReportedStatus::from(&assigned.task.status);
        let mut progress = adopt::progress(&assigned.task, reported, container, &self.context.node.boot_id);
        if let Some((_, before)) = self.unconfirmed.remove(id) {
            progress.has_network |= before.has_network;
            progress.has_container |= before.has_container;
        }
        self.adopt_network(&assigned, &progress);
        let goal = assigned.goal();
        self.start(assigned, progress, goal);
    }

    fn adopt_network(&self, assigned: &AssignedTask, progress: &Progress) {
        let is_in_use = match progress.container {
            Container::Running { .. } => true,
            Container::Exited(_) => progress.may_restart,
            Container::Absent | Container::Created => false,
        };
        if assigned.has_sandbox() && is_in_use {
            self.context.networks.adopt(sandbox_key(assigned.id()), assigned.network.clone());
        }
    }

    fn start(&mut self, assigned: AssignedTask, progress: Progress, goal: Goal) {
        let (id, service) = (assigned.id().clone(), assigned.task.service.clone());
        let (sender, receiver) = watch::channel(goal);
        let runner = Runner::new(self.context.clone(), assigned, receiver, progress);
        self.runners.spawn(async move { Some(runner.run().await) });
        self.goals.insert(id.clone(), sender);
        self.local_tasks.send_modify(|local_tasks| {
            local_tasks.insert(id, service);
        });
    }

    /// Reports an invalid task as rejected, with the reason. A task that has ended before needs no report.
    fn reject(&mut self, task: &wire::Task, error: &proto::convert::Error) {
        let has_ended =
            task.status.as_ref().is_some_and(|status| TaskState::from(status.state()).is_terminal());
        if has_ended || task.id.is_empty() {
            return;
        }
        tracing::warn!(task = task.id, %error, "rejected an invalid task");
        let id = TaskId::from(task.id.as_str());
        let mut status = TaskStatus::new(TaskState::Rejected, "preparing", SystemTime::now());
        status.err = error.to_string();
        self.context.statuses.report(&id, status);
        self.rejected.insert(id);
    }

    /// Removes the containers that belong to no task, and then the networks that no task uses.
    fn remove_strays(&mut self) {
        let (strays, context) = (std::mem::take(&mut self.strays), self.context.clone());
        self.runners.spawn(async move {
            for id in strays.keys() {
                tracing::warn!(container = id, "removing a container that belongs to no task");
                remove_stray(&context, id).await;
            }
            context.networks.finish_adoption();
            None
        });
    }

    async fn finish(&mut self, ended: Result<Option<TaskId>, tokio::task::JoinError>) {
        let task = match ended {
            Ok(Some(task)) => task,
            Ok(None) => return,
            Err(error) => return tracing::error!(%error, "the runner of a task has panicked"),
        };
        self.goals.remove(&task);
        self.local_tasks.send_modify(|local_tasks| {
            local_tasks.remove(&task);
        });
        if let Some(task) = self.reassigned.remove(&task) {
            self.assign(vec![*task]).await;
        }
    }

    fn answer_without_runners(&mut self) {
        if self.runners.is_empty()
            && let Some(answer) = self.no_runners.take()
        {
            // The receiver may be gone.
            let _ = answer.send(());
        }
    }
}

/// Returns whether the goal has changed.
fn set_goal(goal: &watch::Sender<Goal>, new: Goal) -> bool {
    goal.send_if_modified(|goal| std::mem::replace(goal, new) != new)
}

async fn remove_stray(context: &RunnerContext, id: &str) {
    let mut pauses = RETRY.build();
    for _ in 0..STRAY_ATTEMPTS {
        let removed = match context.containers.remove(id).await {
            Ok(()) => context.containers.remove_logs(id).await,
            failed => failed,
        };
        let Err(error) = removed else { return };
        tracing::warn!(container = id, error = with_causes(&error), "cannot remove a container");
        backoff::sleep(&mut pauses).await;
    }
}
