//! The parts of a runner that word the status of its task, report it, and save it.

use std::time::SystemTime;

use engine::runtime::Exit;
use proto::model::{ContainerStatus, TaskCause, TaskState, TaskStatus};
use proto::with_causes;

use super::Runner;
use crate::database::Change;
use crate::task::container;
use crate::task::step::{Container, Ending};

impl Runner {
    pub(super) async fn report(&mut self, state: TaskState) {
        if state == TaskState::Running && self.restarts.count() > 0 {
            self.set_withdrawn(false).await;
        }
        self.report_state(state);
        if state == TaskState::Running && (self.checker.is_some() || self.has_post_start()) {
            // Otherwise the next process would assume that the health check and the hooks have never succeeded.
            self.save(self.status(state)).await;
        }
    }

    /// Saves a status for the next process of this node. The task goes on if that fails.
    pub(super) async fn save(&self, status: TaskStatus) {
        let change = Change::Status(self.id().clone(), Box::new(status));
        if let Err(error) = self.context.database.write(vec![change]).await {
            tracing::error!(task = %self.id(), error = with_causes(&error), "cannot save the status of the task");
        }
    }

    pub(super) fn report_state(&mut self, state: TaskState) {
        let status = self.status(state);
        self.since = status.timestamp;
        self.context.statuses.report(self.id(), status);
        self.progress.state = state;
    }

    /// Reports that the process has ended, so that other nodes send no new connections and an update waits. The
    /// end of the task is reported later, when its network is removed.
    pub(super) fn report_exit(&self, exit: &Exit) {
        let matters = self.has_networks() || self.assigned.task.job_iteration == 0;
        if matters && self.progress.state == TaskState::Running && !self.goal.borrow().ends() {
            let mut status = self.status(self.progress.state);
            status.timestamp = self.since;
            if let Some(container) = &mut status.container {
                (container.pid, container.exit_code) = (0, exit_code(exit));
            }
            self.context.statuses.report(self.id(), status);
        }
    }

    /// The messages are the same as Docker's.
    pub(super) fn status(&self, state: TaskState) -> TaskStatus {
        let message = match state {
            TaskState::Ready => "prepared",
            TaskState::Running if self.restarts.count() > 0 => {
                "restarted by its node, which reached no manager"
            }
            TaskState::Running => "started",
            TaskState::Complete => "finished",
            other => other.name(),
        };
        let mut status = TaskStatus::new(state, message, SystemTime::now());
        if state == TaskState::Running {
            status.err = self.warning().unwrap_or_default();
        }
        let (pid, exit_code) = match &self.progress.container {
            Container::Absent => return status,
            Container::Created => (0, 0),
            Container::Running { pid } => (i32::try_from(*pid).unwrap_or(0), 0),
            Container::Exited(exit) => (0, exit_code(exit)),
        };
        let health = self.checker.as_ref().map(|checker| checker.health().clone());
        status.container = Some(ContainerStatus {
            container_id: self.id().to_string(),
            pid,
            exit_code,
            health,
            kept_data: self.mounted.kept.clone(),
            mounts: self.mounted.facts(),
            restarts: self.restarts.count(),
        });
        status
    }

    /// Names the limits of the task that this node cannot enforce. It is sent as the error, since `docker service ps` shows
    /// nothing else.
    fn warning(&self) -> Option<String> {
        let warnings = self.context.containers.warnings(&container::resources(&self.assigned.task.spec));
        (!warnings.is_empty()).then(|| format!("warning: {}", warnings.join("; ")))
    }

    pub(super) fn final_status(&self, ending: Ending) -> TaskStatus {
        let cause = match &ending {
            Ending::Failure(failure) if failure.cause != TaskCause::Other => failure.cause,
            Ending::Failure(failure) if !failure.rejected && self.progress.state >= TaskState::Running => {
                TaskCause::Process
            }
            Ending::Exited(exit) if exit.code != 0 => TaskCause::Process,
            _ => TaskCause::Other,
        };

        let (state, message, err) = match ending {
            Ending::Exited(exit) if exit.code == 0 => (TaskState::Complete, "finished", String::new()),
            Ending::Exited(exit) => (TaskState::Failed, "started", describe(&exit)),
            Ending::Stopped(_) => {
                (TaskState::Shutdown, "shutdown", self.stop_warning.clone().unwrap_or_default())
            }
            Ending::Failure(failure) if failure.rejected => (TaskState::Rejected, "preparing", failure.err),
            Ending::Failure(failure) if self.progress.state < TaskState::Running => {
                (TaskState::Failed, "starting", failure.err)
            }
            Ending::Failure(failure) => (TaskState::Failed, "started", failure.err),
        };

        let message = match cause {
            TaskCause::Node => "the node cannot start tasks",
            TaskCause::Registry => "the registry is not available",
            TaskCause::MissingPath => "the node lacks the path of a bind mount",
            _ => message,
        };
        TaskStatus { message: message.into(), err, cause, ..self.status(state) }
    }
}

fn exit_code(exit: &Exit) -> i32 {
    i32::try_from(exit.code).unwrap_or(i32::MAX)
}

fn describe(exit: &Exit) -> String {
    let failure = format!("task: non-zero exit ({})", exit.code);
    match exit {
        Exit { oom: true, .. } => format!("{failure}: out of memory"),
        Exit { lost_logger: true, .. } => format!("{failure}: {}", Exit::LOST_LOGGER),
        _ => failure,
    }
}
