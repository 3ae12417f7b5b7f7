//! Decides what a runner does next for its task: one transition at a time.
//!
//! Pure: the goal and the progress of the task go in, the next step comes out. Waiting, retries and reports are left to
//! the runner.
//!
//! Invariants: a container is started at most once, and only `Recover` gives a task another one.
//! The task's network is removed before the end of the task is
//! reported, since the managers then give its addresses to other tasks.

use std::time::SystemTime;

use engine::Verdict;
use engine::runtime::Exit;
use proto::model::{TaskCause, TaskState};

use super::assigned::Goal;

/// The state of the task's container, as far as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Container {
    Absent,
    /// The container exists and was not started, as far as this node knows.
    Created,
    Running {
        pid: u32,
    },
    Exited(Exit),
}

/// The progress of a task on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The last state that was reported to the managers.
    pub state: TaskState,
    pub container: Container,
    pub health: ContainerHealth,
    /// The kernel may have a sandbox for the task.
    pub has_network: bool,
    /// The runtime may have a container to remove.
    pub has_container: bool,
    /// The reason why the task cannot go on.
    pub failure: Option<Failure>,
    /// If its process ends, this node may restart the task, unless a manager takes note.
    pub may_restart: bool,
    /// The number of restarts in place that an earlier daemon has made.
    pub earlier_restarts: u32,
}

/// The health of a running container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContainerHealth {
    /// This process does not know yet whether the container has a health check. `was_running`: an earlier process has
    /// reported the task as running. `started`: the time at which the container was started, if it is known.
    Unknown { was_running: bool, started: Option<SystemTime> },
    /// The health check has not succeeded yet.
    Starting,
    /// The health check has succeeded, or there is none.
    Healthy,
    /// The health check had succeeded and then failed too often.
    Unhealthy,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The task could not even be prepared on this node.
    pub rejected: bool,
    pub cause: TaskCause,
    pub err: String,
}

impl Failure {
    pub fn failed(err: impl Into<String>) -> Self {
        Self { rejected: false, cause: TaskCause::Other, err: err.into() }
    }

    /// An earlier process has begun to start the container, and it does not run.
    pub fn lost() -> Self {
        Self::failed("task: its container is gone, the node may have been restarted")
    }

    pub fn rejected(err: impl Into<String>) -> Self {
        Self { rejected: true, cause: TaskCause::Other, err: err.into() }
    }
}

impl From<engine::Error> for Failure {
    fn from(error: engine::Error) -> Self {
        let rejected = error.verdict() != Verdict::Fail;
        let cause = match error {
            engine::Error::BindSource(_) => TaskCause::MissingPath,
            engine::Error::Platform { .. } => TaskCause::WrongPlatform,
            _ if error.is_node_fault() => TaskCause::Node,
            engine::Error::Unreachable { .. } | engine::Error::Busy { .. } => TaskCause::Registry,
            _ => TaskCause::Other,
        };
        Self { rejected, cause, err: proto::with_causes(&error) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskAction {
    /// Report this state to the managers.
    Report(TaskState),
    /// Pull the image, create the network and create the container.
    Prepare,
    Start,
    /// Run the hooks that follow the start, and find out whether the container has a health check.
    ReadHealthCheck,
    /// Wait until the container ends, or its health or the goal changes.
    Watch,
    /// Wait until the goal changes.
    Wait,
    Stop,
    /// Restart the task, or leave that to the managers.
    Recover,
    /// Remove the task from its networks.
    Detach,
    /// Report the end of the task to the managers.
    End(Ending),
    /// Remove the container.
    Clean,
    /// Remove the output of the task and everything that is saved about it.
    Forget,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    Exited(Exit),
    Stopped(Option<Exit>),
    Failure(Failure),
}

impl Progress {
    fn exit(&self) -> Option<Exit> {
        match &self.container {
            Container::Exited(exit) => Some(exit.clone()),
            _ => None,
        }
    }

    /// Returns whether other nodes may send the task new connections, since it was reported as running.
    pub fn may_get_connections(&self) -> bool {
        let is_running = matches!(self.container, Container::Running { .. });
        // A task with any other failure was never reported as running.
        let was_reported = self.health != ContainerHealth::Starting && self.failure.is_none();
        is_running && (was_reported || self.health == ContainerHealth::Unhealthy)
    }

    /// Returns whether there may be a process: the container runs, or its start has begun and the result is unknown.
    fn may_run(&self) -> bool {
        let is_starting = self.state == TaskState::Starting && self.container == Container::Created;
        is_starting || matches!(self.container, Container::Running { .. })
    }
}

pub fn step(goal: Goal, progress: &Progress) -> TaskAction {
    if progress.state.is_terminal() {
        return remove_rest(progress).unwrap_or(if goal.remove {
            TaskAction::Forget
        } else {
            TaskAction::Wait
        });
    }
    if progress.may_restart && matches!(progress.container, Container::Exited(_)) && !goal.ends() {
        return TaskAction::Recover;
    }
    if progress.failure.is_some() || goal.ends() {
        return end(goal, progress);
    }
    match &progress.container {
        Container::Running { .. } => run(progress),
        Container::Exited(_) if progress.has_network => TaskAction::Detach,
        Container::Exited(exit) => TaskAction::End(Ending::Exited(exit.clone())),
        // An earlier process has started the container, and it does not run. It is never started again.
        Container::Absent | Container::Created if progress.state >= TaskState::Starting => lost(progress),
        Container::Absent if progress.state < TaskState::Accepted => TaskAction::Report(TaskState::Accepted),
        Container::Absent if progress.state < TaskState::Preparing => {
            TaskAction::Report(TaskState::Preparing)
        }
        Container::Absent => TaskAction::Prepare,
        Container::Created if progress.state < TaskState::Ready => TaskAction::Report(TaskState::Ready),
        Container::Created if goal.run => TaskAction::Start,
        Container::Created => TaskAction::Wait,
    }
}

fn run(progress: &Progress) -> TaskAction {
    match progress.health {
        ContainerHealth::Unknown { .. } => TaskAction::ReadHealthCheck,
        ContainerHealth::Healthy if progress.state < TaskState::Running => {
            TaskAction::Report(TaskState::Running)
        }
        ContainerHealth::Starting | ContainerHealth::Healthy | ContainerHealth::Unhealthy => {
            TaskAction::Watch
        }
    }
}

/// The next step to remove what is left of the task; `None` if nothing is left.
fn remove_rest(progress: &Progress) -> Option<TaskAction> {
    if progress.may_run() {
        Some(TaskAction::Stop)
    } else if progress.has_network {
        Some(TaskAction::Detach)
    } else {
        progress.has_container.then_some(TaskAction::Clean)
    }
}

fn end(goal: Goal, progress: &Progress) -> TaskAction {
    if progress.may_run() {
        return TaskAction::Stop;
    }
    if progress.has_network {
        return TaskAction::Detach;
    }
    // The managers do not wait for the status of a task that is no longer assigned.
    if goal.remove {
        return remove_rest(progress).unwrap_or(TaskAction::Forget);
    }
    match &progress.failure {
        Some(failure) => TaskAction::End(Ending::Failure(failure.clone())),
        None => TaskAction::End(Ending::Stopped(progress.exit())),
    }
}

fn lost(progress: &Progress) -> TaskAction {
    if progress.may_run() {
        return TaskAction::Stop;
    }
    if progress.has_network {
        return TaskAction::Detach;
    }
    TaskAction::End(Ending::Failure(Failure::lost()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const RUN: Goal = Goal { run: true, stop: false, remove: false };
    const READY: Goal = Goal { run: false, stop: false, remove: false };
    const STOP: Goal = Goal { run: false, stop: true, remove: false };
    const REMOVE: Goal = Goal { run: true, stop: false, remove: true };

    const UNKNOWN: ContainerHealth = ContainerHealth::Unknown { was_running: false, started: None };

    /// The progress of a task that was just assigned.
    fn new() -> Progress {
        Progress {
            may_restart: false,
            earlier_restarts: 0,
            state: TaskState::New,
            container: Container::Absent,
            health: UNKNOWN,
            has_network: false,
            has_container: false,
            failure: None,
        }
    }

    fn exit(code: u32) -> Exit {
        Exit { code, oom: false, lost_logger: false, at: SystemTime::UNIX_EPOCH }
    }

    #[test]
    fn a_task_whose_process_has_ended_may_recover_unless_it_must_end() {
        let exited = Progress {
            state: TaskState::Running,
            container: Container::Exited(exit(1)),
            has_network: true,
            ..new()
        };
        let restartable = Progress { may_restart: true, ..exited.clone() };
        let unhealthy = Progress { failure: Some(Failure::failed("unhealthy")), ..restartable.clone() };
        let run = Goal { run: true, ..Goal::default() };

        assert_eq!(step(run, &restartable), TaskAction::Recover);
        assert_eq!(step(run, &unhealthy), TaskAction::Recover);
        assert_eq!(step(Goal { stop: true, ..run }, &restartable), TaskAction::Detach);
        assert_eq!(step(run, &exited), TaskAction::Detach);
    }

    /// The progress after a step that succeeds.
    fn perform(step: &TaskAction, progress: &mut Progress) {
        match step {
            TaskAction::Report(state) => progress.state = *state,
            TaskAction::Recover => progress.may_restart = false,
            TaskAction::Prepare => {
                (progress.container, progress.has_network, progress.has_container) =
                    (Container::Created, true, true);
            }
            TaskAction::Start => {
                (progress.state, progress.container) = (TaskState::Starting, Container::Running { pid: 1 });
            }
            TaskAction::ReadHealthCheck => progress.health = ContainerHealth::Starting,
            TaskAction::Watch if progress.health == ContainerHealth::Starting => {
                progress.health = ContainerHealth::Healthy;
            }
            TaskAction::Watch => progress.container = Container::Exited(exit(0)),
            TaskAction::Stop if progress.container == Container::Created => {
                progress.container = Container::Absent;
            }
            TaskAction::Stop => progress.container = Container::Exited(exit(143)),
            TaskAction::Detach => progress.has_network = false,
            TaskAction::End(Ending::Exited(_)) => progress.state = TaskState::Complete,
            TaskAction::End(Ending::Stopped(_)) => progress.state = TaskState::Shutdown,
            TaskAction::End(Ending::Failure(_)) => progress.state = TaskState::Failed,
            TaskAction::Clean => (progress.container, progress.has_container) = (Container::Absent, false),
            TaskAction::Wait | TaskAction::Forget => {}
        }
    }

    fn life(goal: Goal, mut progress: Progress) -> Vec<TaskAction> {
        let mut steps = Vec::new();
        loop {
            let next = step(goal, &progress);
            perform(&next, &mut progress);
            steps.push(next);
            if matches!(steps.last(), Some(TaskAction::Wait | TaskAction::Forget)) {
                return steps;
            }
            assert!(steps.len() < 20, "{steps:?}");
        }
    }

    #[test]
    fn a_task_passes_all_states_once() {
        let expected = [
            TaskAction::Report(TaskState::Accepted),
            TaskAction::Report(TaskState::Preparing),
            TaskAction::Prepare,
            TaskAction::Report(TaskState::Ready),
            TaskAction::Start,
            TaskAction::ReadHealthCheck,
            // Until its health check has succeeded.
            TaskAction::Watch,
            TaskAction::Report(TaskState::Running),
            TaskAction::Watch,
            TaskAction::Detach,
            TaskAction::End(Ending::Exited(exit(0))),
            TaskAction::Clean,
            TaskAction::Wait,
        ];
        assert_eq!(life(RUN, new()), expected);
        assert_eq!(life(READY, new())[4..], [TaskAction::Wait], "it waits until it may run");
    }

    #[test]
    fn a_healthy_task_is_running_and_an_unhealthy_one_fails() {
        let mut progress =
            Progress { container: Container::Running { pid: 1 }, health: ContainerHealth::Healthy, ..new() };
        assert!(progress.may_get_connections());
        assert_eq!(step(RUN, &progress), TaskAction::Report(TaskState::Running));
        (progress.state, progress.health) = (TaskState::Running, ContainerHealth::Unhealthy);
        progress.failure = Some(Failure::failed("unhealthy"));
        assert!(progress.may_get_connections());
        let ended = TaskAction::End(Ending::Failure(Failure::failed("unhealthy")));
        assert_eq!(life(RUN, progress.clone()), [TaskAction::Stop, ended, TaskAction::Wait]);
        progress.health = ContainerHealth::Starting;
        assert!(!progress.may_get_connections(), "it was not reported as running");
    }

    #[test]
    fn stopped_and_removed_tasks_are_cleaned_up() {
        let running = Progress {
            state: TaskState::Running,
            container: Container::Running { pid: 1 },
            health: ContainerHealth::Healthy,
            has_network: true,
            has_container: true,
            failure: None,
            ..new()
        };
        let stopped = TaskAction::End(Ending::Stopped(Some(exit(143))));
        assert_eq!(
            life(STOP, running.clone()),
            [TaskAction::Stop, TaskAction::Detach, stopped, TaskAction::Clean, TaskAction::Wait]
        );
        assert_eq!(
            life(REMOVE, running),
            [TaskAction::Stop, TaskAction::Detach, TaskAction::Clean, TaskAction::Forget]
        );
        assert_eq!(life(STOP, new()), [TaskAction::End(Ending::Stopped(None)), TaskAction::Wait]);
    }

    #[test]
    fn a_container_is_never_started_twice() {
        let begun = |container, has_network| Progress {
            state: TaskState::Starting,
            container,
            health: UNKNOWN,
            has_network,
            has_container: true,
            failure: None,
            ..new()
        };
        for has_network in [false, true] {
            let gone = life(RUN, begun(Container::Absent, has_network));
            // The start may have succeeded, and its answer was lost.
            let unclear = life(RUN, begun(Container::Created, has_network));
            assert_eq!(unclear[0], TaskAction::Stop);
            assert_eq!(unclear[1..], gone);
            let failed =
                |step: &TaskAction| matches!(step, TaskAction::End(Ending::Failure(f)) if !f.rejected);
            assert!(gone.iter().any(failed) && !gone.contains(&TaskAction::Start), "{gone:?}");
        }
    }

    prop_compose! {
        fn any_progress()(state in prop::sample::select(vec![
                TaskState::New, TaskState::Accepted, TaskState::Preparing, TaskState::Ready,
                TaskState::Starting, TaskState::Running, TaskState::Complete, TaskState::Failed,
            ]),
            container in prop_oneof![
                Just(Container::Absent), Just(Container::Created),
                Just(Container::Running { pid: 1 }), Just(Container::Exited(exit(1))),
            ],
            health in prop::sample::select(vec![UNKNOWN, ContainerHealth::Starting, ContainerHealth::Healthy]),
            has_network: bool, failed: bool,
        ) -> Progress {
            let failure = failed.then(|| Failure::failed("x"));
            Progress { state, has_container: container != Container::Absent, container, health, has_network, failure, ..new() }
        }
    }

    proptest! {
        #[test]
        fn the_network_is_removed_before_the_end_is_reported(
            mut progress in any_progress(), run: bool, stop: bool, remove: bool,
        ) {
            let goal = Goal { run, stop, remove };
            let mut started = progress.state >= TaskState::Starting;
            for _ in 0..20 {
                let next = step(goal, &progress);
                match &next {
                    TaskAction::End(_) | TaskAction::Forget => prop_assert!(!progress.has_network && !progress.may_run()),
                    TaskAction::Start => {
                        prop_assert!(!started && !goal.ends());
                        started = true;
                    }
                    _ => {}
                }
                perform(&next, &mut progress);
                if matches!(next, TaskAction::Wait | TaskAction::Forget) {
                    return Ok(());
                }
            }
            prop_assert!(false, "no end in {progress:?}");
        }
    }
}
