//! Reads causes from the messages of releases up to 0.4, which neither send nor store them as types.
//!
//! This is the only place that searches one of our own messages for words. The phrases are those that the
//! releases write, so they never change, and a new cause gets none. Those releases also read them, so a message
//! that has one keeps it.

use crate::model::{Registration, TaskCause, TaskId, TaskState};

pub(crate) fn task_cause(state: TaskState, message: &str, err: &str) -> TaskCause {
    if state.is_terminal() {
        return match message {
            "the node cannot start tasks" => TaskCause::Node,
            "the registry is not available" => TaskCause::Registry,
            "the node lacks the path of a bind mount" => TaskCause::MissingPath,
            "started" if state == TaskState::Failed => TaskCause::Process,
            _ if state == TaskState::Rejected && err.contains("has no variant for") => {
                TaskCause::WrongPlatform
            }
            _ => TaskCause::Other,
        };
    }

    if message.starts_with("waits ") {
        TaskCause::HeldBack
    } else if state != TaskState::Pending {
        TaskCause::Other
    } else if err.starts_with("no suitable node (bind source path does not exist: ") {
        TaskCause::MissingPath
    } else if err.contains("max replicas per node reached") {
        TaskCause::ReplicaLimit
    } else if err.contains("scheduling constraints not satisfied") {
        TaskCause::UnmetConstraints
    } else {
        TaskCause::Other
    }
}

pub(crate) fn is_given_up(state: TaskState, err: &str) -> bool {
    state.is_terminal() && err.starts_with("given up after ")
}

pub(crate) fn is_automatic_rollback(message: &str) -> bool {
    message.starts_with("update rolled back")
}

/// Reads the message of an update, a job or a rebalance.
pub(crate) fn failed_task(message: &str) -> Option<TaskId> {
    let mut starts = [" of task ", " since task "].into_iter().filter_map(|words| message.split_once(words));
    let (_, rest) = starts.next()?;
    rest.split([' ', ':']).next().map(Into::into)
}

pub(crate) fn registration(message: &str) -> Registration {
    if message == "the node has left the swarm" {
        return Registration::Left;
    }
    if let Some(machine) = message.strip_prefix("another machine asks to register as this node: ") {
        return Registration::Contested { machine: machine.into() };
    }

    let Some(session) = message.strip_prefix("session ") else { return Registration::None };
    let refusal = session.strip_suffix(" asks").and_then(|it| it.split_once("; it runs while machine "));
    match refusal {
        Some((id, machine)) => Registration::Session { id: id.into(), refused_machine: Some(machine.into()) },
        None => Registration::Session { id: session.into(), refused_machine: None },
    }
}

pub(crate) fn is_not_a_manager(refusal: &str) -> bool {
    refusal.starts_with("this node is not a swarm manager")
}

pub(crate) fn is_manager_unreachable(refusal: &str) -> bool {
    let is_silent = refusal.starts_with("manager ") && refusal.contains(" did not answer within ");
    is_silent || refusal.starts_with("cannot connect to manager ")
}

/// Reads the error in `swarmctl info`. A removed node first reports its manager's refusal, and a few seconds
/// later its own conclusion.
pub fn is_removed(error: &str) -> bool {
    error.contains("is not part of this swarm: it was removed")
        || error.contains("this node was removed from its swarm")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{JobStatus, NodeStatus, TaskStatus, UpdateStatus};
    use crate::wire;

    fn status(state: wire::TaskState, message: &str, err: &str) -> wire::TaskStatus {
        wire::TaskStatus {
            state: state.into(),
            message: message.into(),
            err: err.into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_words_of_a_task_count_only_if_it_has_no_cause() {
        use wire::TaskState::{Failed, Pending, Ready, Rejected};

        for (state, message, err, cause) in [
            (Rejected, "the node cannot start tasks", "no space left on device", TaskCause::Node),
            (Rejected, "the registry is not available", "", TaskCause::Registry),
            (Rejected, "the node lacks the path of a bind mount", "", TaskCause::MissingPath),
            (Rejected, "preparing", "image web has no variant for linux/arm64", TaskCause::WrongPlatform),
            (Failed, "started", "task: non-zero exit (3)", TaskCause::Process),
            (Ready, "waits for db to be healthy", "", TaskCause::HeldBack),
            (
                Pending,
                "",
                "no suitable node (bind source path does not exist: /srv on n1)",
                TaskCause::MissingPath,
            ),
            (
                Pending,
                "",
                "no suitable node (max replicas per node reached on 1 node: n1)",
                TaskCause::ReplicaLimit,
            ),
        ] {
            let old = status(state, message, err);
            assert_eq!(TaskStatus::try_from(old.clone()).unwrap().cause, cause);

            for number in [0, 9999] {
                let new = wire::TaskStatus { cause: Some(number), ..old.clone() };
                assert_eq!(TaskStatus::try_from(new).unwrap().cause, TaskCause::Other);
            }
        }

        let last = status(Failed, "started", "given up after 3 restarts: task: non-zero exit (3)");
        assert!(TaskStatus::try_from(last).unwrap().is_given_up);
    }

    #[test]
    fn a_registration_survives_a_manager_that_keeps_only_its_message() {
        for registration in [
            Registration::None,
            Registration::Session { id: "s1".into(), refused_machine: None },
            Registration::Session { id: "s1".into(), refused_machine: Some("m2".into()) },
            Registration::Contested { machine: "m2".into() },
            Registration::Left,
        ] {
            let mut status = NodeStatus::default();
            status.set_registration(registration);

            let rewritten = wire::NodeStatus { registration: None, ..(&status).into() };
            assert_eq!(NodeStatus::try_from(rewritten), Ok(status));
        }
    }

    #[test]
    fn an_old_status_of_a_service_names_its_task() {
        let message = "update rolled back due to failure or early termination of task t1: exit 3".into();
        let update = UpdateStatus::try_from(wire::UpdateStatus { message, ..Default::default() }).unwrap();
        assert!(update.is_automatic_rollback);
        assert_eq!(update.failed_task, Some("t1".into()));

        let message = "job failed since task t2 was lost with its node".into();
        let job = JobStatus::try_from(wire::JobStatus { message, ..Default::default() }).unwrap();
        assert_eq!(job.failed_task, Some("t2".into()));
    }
}
