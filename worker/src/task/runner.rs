//! Drives one task of this node from its assignment until nothing is left of it.
//!
//! `step` decides the order of things; the runner carries out each step, repeats it after errors that may pass, and
//! stops waiting when the goal changes. If a runner is dropped, the container stays as it is, and a later process
//! adopts it.

mod data;
mod dependencies;
mod files;
mod gate;
mod health;
mod hooks;
mod mounts;
mod prepare;
mod restart;
mod status;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBuilder};
use engine::disk::{Disk, MountedData};
use engine::network::Networks;
use engine::runtime::{Exit, Status};
use engine::timed::timed;
use engine::{Containers, Verdict};
use proto::model::{ContainerSpec, TaskId, TaskState, TaskStatus};
use proto::with_causes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::assigned::{AssignedTask, Goal};
use super::data::{DataStore, TaskData};
use super::health_check::HealthChecker;
use super::restarts::Restarts;
use super::step::{Container, ContainerHealth, Ending, Failure, Progress, TaskAction, step};
use crate::connection_draining::DrainingTasks;
use crate::database::{Change, Database};
use crate::description::NodeInfo;
use crate::kept_logs::KeptLogs;
use crate::leases::{Gate, Ticket};
use crate::slot_failures::SlotFailures;
use crate::task_network::sandbox_key;
use crate::task_statuses::TaskStatuses;

const RETRY: ExponentialBuilder = backoff::between(Duration::from_millis(250), Duration::from_millis(7500));

/// The parts of the worker that all runners use.
#[derive(Clone)]
pub struct RunnerContext {
    pub containers: Containers,
    pub networks: Networks,
    pub disk: Option<Disk>,
    pub draining: DrainingTasks,
    pub gate: Arc<Gate>,
    pub statuses: TaskStatuses,
    pub database: Database,
    pub data: DataStore,
    pub kept_logs: KeptLogs,
    pub node: Arc<NodeInfo>,
    /// Limits how many containers are created and started at the same time.
    pub starts: Arc<Semaphore>,
    /// Once this is cancelled, a runner returns when its task has ended, and leaves the task's record and output.
    pub shutdown: CancellationToken,
}

pub struct Runner {
    context: RunnerContext,
    assigned: AssignedTask,
    goal: watch::Receiver<Goal>,
    progress: Progress,
    /// The secrets and configs that have arrived. The runner has them only until it creates the container.
    data: TaskData,
    /// The runner has a permit from the creation of the container until it runs, so that a busy node completes the
    /// tasks that it has begun.
    permit: Option<OwnedSemaphorePermit>,
    /// Set once a container with a health check runs.
    checker: Option<HealthChecker>,
    /// The time at which the task reached its present state.
    since: SystemTime,
    failures: Arc<SlotFailures>,
    restarts: Restarts,
    /// Known once the task has a container.
    mounted: MountedData,
    /// `None` once the task has ended.
    ticket: Option<Ticket>,
    /// Set if a `pre_stop` hook has failed.
    stop_warning: Option<String>,
}

impl Runner {
    pub fn new(
        context: RunnerContext,
        assigned: AssignedTask,
        goal: watch::Receiver<Goal>,
        progress: Progress,
    ) -> Self {
        let mut data = TaskData::default();
        context.data.collect(&assigned.task.spec.container, &mut data);
        Self {
            failures: SlotFailures::of(&assigned.task),
            restarts: Restarts::new(progress.earlier_restarts, &assigned.task.spec.restart, Instant::now()),
            ticket: gate::register(&context, &assigned, &progress),
            context,
            assigned,
            goal,
            progress,
            data,
            permit: None,
            checker: None,
            since: SystemTime::now(),
            mounted: MountedData::default(),
            stop_warning: None,
        }
    }

    /// Returns when the task is no longer assigned and nothing is left of it, or when it has ended for a shutdown.
    pub async fn run(mut self) -> TaskId {
        if self.progress.container != Container::Absent {
            self.observe_mounts().await;
        }
        let mut was_stopped = false;
        loop {
            let mut goal = *self.goal.borrow_and_update();
            // The task of a job that has ended by itself reports that end, or it would run again.
            let has_exited = !was_stopped && matches!(self.progress.container, Container::Exited(_));
            goal.stop &= !(has_exited && self.assigned.task.job_iteration > 0);
            let next = step(goal, &self.progress);
            was_stopped |= next == TaskAction::Stop;
            tracing::debug!(task = %self.id(), step = ?next, "next step");
            failpoint::reached(format_args!("task: {next:?}"));
            if !matches!(next, TaskAction::Report(_) | TaskAction::Prepare | TaskAction::Start) {
                (self.permit, self.data) = (None, TaskData::default());
            }
            match next {
                TaskAction::Report(state) => self.report(state).await,
                TaskAction::Prepare => self.prepare().await,
                TaskAction::Start => self.start().await,
                TaskAction::ReadHealthCheck => {
                    if self.run_post_start().await.is_continue() {
                        self.read_health_check().await;
                    }
                }
                TaskAction::Watch => self.watch().await,
                TaskAction::Wait if self.progress.state.is_terminal() => {
                    if self.context.shutdown.run_until_cancelled(self.until_goal_changes()).await.is_none() {
                        return self.assigned.task.id;
                    }
                }
                TaskAction::Wait => self.until_goal_changes().await,
                TaskAction::Stop => self.stop().await,
                TaskAction::Recover => self.recover().await,
                TaskAction::Detach => self.detach().await,
                TaskAction::End(ending) => self.end(ending).await,
                TaskAction::Clean => self.clean().await,
                TaskAction::Forget => {
                    self.forget().await;
                    return self.assigned.task.id;
                }
            }
        }
    }

    fn id(&self) -> &TaskId {
        self.assigned.id()
    }

    async fn prepare(&mut self) {
        // The task of a job is released only when it is fully prepared.
        let is_held = !self.goal.borrow().run && self.assigned.task.job_iteration == 0;
        if is_held && prepare::must_follow_predecessor(&self.context, &self.assigned).await {
            return self.preflight().await;
        }

        let (data, is_left_over) = (std::mem::take(&mut self.data), self.progress.has_container);
        (self.progress.has_network, self.progress.has_container) = (true, true);
        let mut goal = self.goal.clone();
        let prepared = tokio::select! {
            prepared = prepare::prepare(&self.context, &self.assigned, data, is_left_over) => prepared,
            () = until_it_must_end(&mut goal) => return,
        };
        match prepared {
            Ok(permit) => {
                self.permit = permit;
                self.progress.container = Container::Created;
                self.observe_mounts().await;
            }
            Err(failure) => self.progress.failure = Some(failure),
        }
    }

    /// Gets ready without taking anything from the task's predecessor, and then waits for another goal.
    async fn preflight(&mut self) {
        if self.progress.state >= TaskState::Ready {
            return self.until_goal_changes().await;
        }

        self.progress.has_container = true;
        let data = std::mem::take(&mut self.data);
        let mut goal = self.goal.clone();
        let checked = tokio::select! {
            checked = Box::pin(prepare::preflight(&self.context, &self.assigned, data)) => checked,
            () = until_it_must_end(&mut goal) => return,
        };
        match checked {
            Ok(()) => self.report_state(TaskState::Ready),
            Err(failure) => self.progress.failure = Some(failure),
        }
    }

    async fn start(&mut self) {
        let mut goal = self.goal.clone();
        tokio::select! {
            biased;
            () = dependencies::until_reachable(&self.context, &self.assigned) => {}
            () = until_it_must_end(&mut goal) => return,
        }
        tokio::select! {
            biased;
            () = self.until_leased() => {}
            () = until_it_must_end(&mut goal) => return,
        }
        if self.permit.is_none() {
            let acquiring = prepare::acquire_permit(&self.context);
            tokio::select! {
                permit = timed(self.assigned.id().as_str(), "turn", acquiring) => self.permit = permit,
                () = until_it_must_end(&mut goal) => return,
            }
        }
        // The predecessor may have written since this task was prepared.
        self.mounted.refresh().await;
        match self.start_and_save().await {
            Ok((container, health)) => {
                (self.progress.container, self.progress.health) = (container, health);
            }
            // The container may run in spite of the error, so the next step is to stop it.
            Err(failure) => self.progress.failure = Some(failure),
        }
    }

    /// Starts the container, and saves at the same time that its start has begun. The saved state is needed only if the
    /// container disappears: as long as it exists, it shows by itself that it was started.
    async fn start_and_save(&mut self) -> Result<(Container, ContainerHealth), Failure> {
        self.report_state(TaskState::Starting);
        let (id, saving) = (self.id().as_str(), self.save(self.status(TaskState::Starting)));
        let (started, ()) =
            tokio::join!(timed(id, "start", self.start_container()), timed(id, "mark", saving));
        started
    }

    /// If the task must end, the present attempt is still completed: containerd may lose the shim of a start that is
    /// cancelled.
    async fn start_container(&self) -> Result<(Container, ContainerHealth), Failure> {
        let unknown = ContainerHealth::Unknown { was_running: false, started: Some(self.since) };
        let mut pauses = RETRY.build();
        loop {
            match self.context.containers.start(self.id().as_str()).await {
                Ok(started) => {
                    let is_ready = !started.is_checked && !self.has_post_start();
                    let health = if is_ready { ContainerHealth::Healthy } else { unknown };
                    return Ok((Container::Running { pid: started.pid }, health));
                }
                Err(engine::Error::Exists { .. }) => {}
                Err(error) if error.verdict() == Verdict::Retry => {}
                Err(error) => return Err(error.into()),
            }
            let mut goal = self.goal.clone();
            tokio::select! {
                () = backoff::sleep(&mut pauses) => {}
                () = until_it_must_end(&mut goal) => {}
            }
            // The start may have succeeded, and only its answer was lost.
            match self.inspect().await {
                Container::Created if !self.goal.borrow().ends() => {}
                container => return Ok((container, unknown)),
            }
        }
    }

    /// Reads the state of the container, as soon as the runtime answers.
    async fn inspect(&self) -> Container {
        let mut pauses = RETRY.build();
        loop {
            match self.context.containers.inspect(self.id().as_str()).await {
                Ok(None) => return Container::Absent,
                Ok(Some(container)) => return container.status.into(),
                Err(error) => {
                    tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot read the container's state");
                    backoff::sleep(&mut pauses).await;
                }
            }
        }
    }

    async fn watch(&mut self) {
        let mut checker = self.checker.take();
        let exit = tokio::select! {
            exit = self.until_exit() => Some(exit),
            () = self.until_goal_changes() => None,
            () = self.check_health(checker.as_mut()) => None,
            never = self.report_writes() => match never {},
        };
        self.checker = checker;
        match exit {
            Some(Ok(exit)) => self.progress.container = Container::Exited(exit),
            Some(Err(failure)) => {
                (self.progress.container, self.progress.failure) = (Container::Absent, Some(failure));
            }
            None => self.update_health().await,
        }
    }

    async fn until_exit(&self) -> Result<Exit, Failure> {
        let mut pauses = RETRY.build();
        loop {
            let on_exit = |exit: &Exit| self.report_exit(exit);
            match self.context.containers.watch(self.id().as_str(), &on_exit).await {
                Ok(exit) => return Ok(exit),
                Err(engine::Error::NoSuchContainer { .. }) => {
                    return Err(Failure::failed("task: its container was removed by another program"));
                }
                Err(engine::Error::NotRunning { .. }) => {
                    return Err(Failure::failed("task: the container's shim was killed"));
                }
                Err(error) => {
                    tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot watch the container");
                    backoff::sleep(&mut pauses).await;
                }
            }
        }
    }

    fn has_networks(&self) -> bool {
        self.assigned.network.networks().next().is_some()
    }

    async fn until_goal_changes(&self) {
        if self.goal.clone().changed().await.is_err() {
            // The supervisor drops its runners together with their goals.
            std::future::pending::<()>().await;
        }
    }

    async fn stop(&mut self) {
        if self.progress.container == Container::Created && !self.goal.borrow().ends() {
            // Otherwise the next process would judge a failed start by the exit code that this stop causes.
            let Failure { err, .. } = self.progress.failure.clone().unwrap_or_else(Failure::lost);
            self.save(TaskStatus { err, ..self.status(TaskState::Starting) }).await;
        }
        if self.may_get_connections() {
            tokio::select! {
                () = timed(self.id().as_str(), "drain", self.drain()) => {}
                _ = self.until_exit() => {}
            }
        }
        self.run_pre_stop().await;

        let mut pauses = RETRY.build();
        while let Err(error) =
            self.context.containers.stop(self.id().as_str(), None, self.stop_grace_period()).await
        {
            if matches!(error, engine::Error::NoSuchContainer { .. }) {
                break;
            }
            tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot stop the container");
            backoff::sleep(&mut pauses).await;
        }
        self.progress.container = match self.inspect().await {
            // The container was never started, and it never will be, since a goal to end does not change any more.
            Container::Created => Container::Absent,
            // An interrupted start has left a process of the OCI runtime, whose exit code says nothing about the task.
            Container::Exited(_) if self.progress.container == Container::Created => Container::Absent,
            container => container,
        };
    }

    /// Returns whether other nodes may send the task new connections, and the managers still know the task.
    fn may_get_connections(&self) -> bool {
        self.progress.may_get_connections() && self.has_networks() && !self.goal.borrow().remove
    }

    fn stop_grace_period(&self) -> Duration {
        self.assigned
            .task
            .spec
            .container
            .stop_grace_period
            .unwrap_or(ContainerSpec::DEFAULT_STOP_GRACE_PERIOD)
    }

    async fn detach(&mut self) {
        let mut pauses = RETRY.build();
        let (task, network) = (sandbox_key(self.id()), self.assigned.network.clone());
        while self.assigned.has_sandbox()
            && let Err(error) = self.context.networks.detach(task.clone(), network.clone()).await
        {
            tracing::warn!(%task, %error, "cannot remove the task's network");
            backoff::sleep(&mut pauses).await;
        }
        self.progress.has_network = false;
    }

    async fn end(&mut self, ending: Ending) {
        // Some programs write only when they are stopped.
        self.mounted.refresh().await;
        let status = self.final_status(ending);
        let state = status.state;
        self.failures.record_end(state);
        self.context.statuses.report(self.id(), status.clone());
        // The status is saved before the container is removed, which otherwise shows how the task ended.
        self.save(status).await;
        self.progress.state = state;
        self.ticket = None;
    }

    async fn clean(&mut self) {
        let mut pauses = RETRY.build();
        while let Err(error) = self.context.containers.remove(self.id().as_str()).await {
            tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot remove the container");
            backoff::sleep(&mut pauses).await;
        }
        (self.progress.container, self.progress.has_container) = (Container::Absent, false);
    }

    async fn forget(&self) {
        let has_failed = self.progress.state == TaskState::Failed;
        if let Some(log) = self.context.containers.log_directory(self.id().as_str())
            && let Err(error) = self.context.kept_logs.keep(&self.assigned.task, has_failed, &log).await
        {
            if error.kind() == std::io::ErrorKind::StorageFull {
                tracing::warn!(task = %self.id(), "deleting the output of the task, because the disk is full");
            } else {
                // The task stays in the database, so the next start of the daemon tries again.
                tracing::warn!(task = %self.id(), %error, "cannot move the output of the task");
                self.context.statuses.remove(self.id());
                return;
            }
        }
        if let Err(error) = self.context.containers.remove_logs(self.id().as_str()).await {
            tracing::warn!(task = %self.id(), error = with_causes(&error), "cannot remove the output of the task");
        }
        self.remove_blank_volumes().await;
        if let Err(error) = self.context.database.write(vec![Change::Remove(self.id().clone())]).await {
            tracing::error!(task = %self.id(), error = with_causes(&error), "cannot remove the task from the database");
        }
        self.context.statuses.remove(self.id());
    }
}

impl From<Status> for Container {
    fn from(status: Status) -> Self {
        match status {
            Status::Created => Self::Created,
            Status::Running { pid } => Self::Running { pid },
            Status::Exited(exit) => Self::Exited(exit),
        }
    }
}

async fn until_it_must_end(goal: &mut watch::Receiver<Goal>) {
    if goal.wait_for(|goal| goal.ends()).await.is_err() {
        std::future::pending::<()>().await;
    }
}
