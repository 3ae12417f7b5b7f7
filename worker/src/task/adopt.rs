//! Decides after a restart how the saved tasks of this node go on, given the containers that exist.
//!
//! Pure. Tasks that run go on without a manager. Tasks that were never started wait until a manager confirms them:
//! their credentials and secrets are not saved, and the managers may have removed them meanwhile.
//!
//! A container that exists and does not run was either never started, or it ran when the machine went down. Its label
//! with the boot id shows which.

use std::collections::BTreeMap;
use std::time::SystemTime;

use engine::runtime::ContainerState;
use proto::model::{HealthState, Task, TaskId, TaskState, TaskStatus};
use proto::wire;

use super::assigned::AssignedTask;
use super::container::BOOT_LABEL;
use super::step::{Container, ContainerHealth, Failure, Progress};

/// The tasks and containers that a new process has found.
#[derive(Debug, Default)]
pub struct Adoption {
    /// Tasks that go on at once.
    pub started: Vec<(AssignedTask, Progress)>,
    /// Tasks that wait until a manager confirms them.
    pub unconfirmed: BTreeMap<TaskId, (AssignedTask, Progress)>,
    /// Containers without a saved task, by their id.
    pub strays: BTreeMap<String, ContainerState>,
}

/// `saved` are the tasks with their last statuses.
pub fn plan(
    saved: Vec<(wire::Task, Option<wire::TaskStatus>)>,
    containers: Vec<ContainerState>,
    boot_id: &str,
) -> Adoption {
    let containers = containers.into_iter().map(|container| (container.id.clone(), container));
    let mut adoption = Adoption { strays: containers.collect(), ..Adoption::default() };
    for (task, status) in saved {
        let id = task.id.clone();
        let reported = status.map_or(ReportedStatus::default(), |status| ReportedStatus::from(&status));
        let assigned = match AssignedTask::try_from(task) {
            Ok(assigned) => assigned,
            Err(error) => {
                tracing::error!(task = id, %error, "skipped a saved task that is invalid; a manager will send it again");
                continue;
            }
        };
        let progress = progress(&assigned.task, reported, adoption.strays.remove(&id), boot_id);
        if progress.state >= TaskState::Starting || progress.container != Container::Absent {
            adoption.started.push((assigned, progress));
        } else {
            adoption.unconfirmed.insert(assigned.id().clone(), (assigned, progress));
        }
    }
    adoption
}

/// The last status of a task that was reported to the managers.
#[derive(Debug, Clone)]
pub struct ReportedStatus {
    state: TaskState,
    /// The time at which the start of the container began, if that is the last report.
    started: Option<SystemTime>,
    /// Set if the task was found unhealthy, or its start has failed. It has then failed, however its container ends.
    failure: Option<Failure>,
    restarts: u32,
}

impl Default for ReportedStatus {
    fn default() -> Self {
        Self { state: TaskState::New, started: None, failure: None, restarts: 0 }
    }
}

impl From<&wire::TaskStatus> for ReportedStatus {
    fn from(status: &wire::TaskStatus) -> Self {
        let state = TaskState::from(status.state());
        let at = status.timestamp.and_then(|at| SystemTime::try_from(at).ok());
        // A starting task is saved with an error only if it has failed.
        let model = TaskStatus::try_from(status.clone()).ok();
        let failure = match state {
            TaskState::Starting if !status.err.is_empty() => Some(Failure::failed(&status.err)),
            _ => model.as_ref().and_then(health_failure),
        };
        let restarts = model.as_ref().map_or(0, TaskStatus::restarts);
        Self { state, started: at.filter(|_| state == TaskState::Starting), failure, restarts }
    }
}

impl From<&TaskStatus> for ReportedStatus {
    fn from(status: &TaskStatus) -> Self {
        let started = (status.state == TaskState::Starting).then_some(status.timestamp);
        Self { state: status.state, started, failure: health_failure(status), restarts: status.restarts() }
    }
}

fn health_failure(status: &TaskStatus) -> Option<Failure> {
    (status.health()?.state == HealthState::Unhealthy).then(|| Failure::failed(&status.err))
}

/// The progress of a task that this process or an earlier one may have started. `container` is the one that exists now.
pub fn progress(
    task: &Task,
    reported: ReportedStatus,
    container: Option<ContainerState>,
    boot_id: &str,
) -> Progress {
    // A job must not run twice, and a reboot has taken the task's sandbox.
    let has_rebooted = container.as_ref().is_some_and(|container| is_of_earlier_boot(container, boot_id));
    let may_restart = task.job_iteration == 0 && !has_rebooted && !reported.state.is_terminal();

    let has_container = container.is_some();
    let was_running = reported.state == TaskState::Running;
    let health = ContainerHealth::Unknown { was_running, started: reported.started };
    let state = match reported.state {
        ended if ended.is_terminal() => ended,
        TaskState::Starting | TaskState::Running => TaskState::Starting,
        _ if has_rebooted => TaskState::Starting,
        _ => TaskState::New,
    };
    let container = container.map_or(Container::Absent, |container| container.status.into());
    let was_started = state != TaskState::New || !matches!(container, Container::Absent | Container::Created);
    // A task that was only prepared is prepared again: the image is still there, but the sandbox may be gone.
    let container = if was_started { container } else { Container::Absent };
    let has_network = was_started || has_container;
    Progress {
        state,
        container,
        health,
        has_network,
        has_container,
        failure: reported.failure,
        may_restart,
        earlier_restarts: reported.restarts,
    }
}

fn is_of_earlier_boot(container: &ContainerState, boot_id: &str) -> bool {
    let created = container.labels.get(BOOT_LABEL).map_or("", String::as_str);
    boot_id.is_empty() || created != boot_id
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::samples;
    use engine::runtime::{Exit, Status};

    fn container(id: &str, status: Status) -> ContainerState {
        let labels = BTreeMap::from([(BOOT_LABEL.to_owned(), "boot2".to_owned())]);
        ContainerState { id: id.into(), image: "nginx".into(), labels, status }
    }

    fn remembered(id: &str, state: Option<wire::TaskState>) -> (wire::Task, Option<wire::TaskStatus>) {
        let timestamp = Some(SystemTime::UNIX_EPOCH.into());
        let status =
            state.map(|state| wire::TaskStatus { state: state.into(), timestamp, ..Default::default() });
        (samples::wire_task(id), status)
    }

    #[test]
    fn tasks_are_matched_with_their_containers() {
        let exit = Exit { code: 3, oom: false, lost_logger: false, at: SystemTime::UNIX_EPOCH };
        let tasks = vec![
            remembered("running", Some(wire::TaskState::Starting)),
            remembered("healthy", Some(wire::TaskState::Running)),
            remembered("exited", Some(wire::TaskState::Starting)),
            remembered("rebooted", Some(wire::TaskState::Starting)),
            remembered("ended", Some(wire::TaskState::Failed)),
            remembered("prepared", None),
            remembered("prepared-before", None),
            remembered("new", None),
        ];
        let containers = vec![
            container("running", Status::Running { pid: 7 }),
            container("healthy", Status::Running { pid: 9 }),
            container("exited", Status::Exited(exit.clone())),
            container("rebooted", Status::Created),
            container("prepared", Status::Created),
            ContainerState { labels: BTreeMap::new(), ..container("prepared-before", Status::Created) },
            container("stranger", Status::Running { pid: 8 }),
        ];
        let adoption = plan(tasks, containers, "boot2");
        let started: BTreeMap<_, _> = adoption
            .started
            .into_iter()
            .map(|(assigned, progress)| (assigned.id().to_string(), progress))
            .collect();
        assert_eq!(
            started.keys().collect::<Vec<_>>(),
            ["ended", "exited", "healthy", "prepared-before", "rebooted", "running"]
        );
        assert_eq!(started["running"].container, Container::Running { pid: 7 });
        assert_eq!(
            started["running"].health,
            ContainerHealth::Unknown { was_running: false, started: Some(SystemTime::UNIX_EPOCH) }
        );
        let healthy = &started["healthy"];
        assert_eq!(
            (healthy.state, healthy.health),
            (TaskState::Starting, ContainerHealth::Unknown { was_running: true, started: None })
        );
        assert_eq!(started["exited"].container, Container::Exited(exit));
        assert_eq!(
            (started["rebooted"].state, started["ended"].state),
            (TaskState::Starting, TaskState::Failed)
        );
        assert_eq!(started["prepared-before"].state, TaskState::Starting, "it may have run before");
        assert_eq!(adoption.unconfirmed.keys().map(TaskId::as_str).collect::<Vec<_>>(), ["new", "prepared"]);
        assert!(adoption.unconfirmed[&TaskId::from("prepared")].1.has_container);
        assert_eq!(adoption.strays.keys().collect::<Vec<_>>(), ["stranger"]);
    }
}
