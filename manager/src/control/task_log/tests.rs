use std::sync::Arc;

use raft_store::Transaction;

use super::*;
use crate::fixtures::{in_state, node, service, task};

fn running() -> Task {
    in_state(task(1, &service(1, &[]), 1, &[]), TaskState::Running)
}

fn desired(desired: TaskState, task: Task) -> Task {
    Task { desired, ..task }
}

#[test]
fn each_decision_is_one_event() {
    let pending = in_state(running(), TaskState::Pending);
    let mut refused = pending.clone();
    refused.status.err = "no suitable node".into();
    let assigned = in_state(running(), TaskState::Assigned);
    let failed = in_state(running(), TaskState::Failed);
    let stopping = desired(TaskState::Shutdown, running());

    for (before, after, expected) in [
        (None, &pending, None),
        (Some(&pending), &refused, Some(Event::Waits)),
        (Some(&refused), &refused, None),
        (Some(&refused), &assigned, Some(Event::Placed)),
        (None, &assigned, Some(Event::Placed)),
        (Some(&assigned), &running(), None),
        (Some(&running()), &failed, Some(Event::Ended)),
        (Some(&running()), &desired(TaskState::Shutdown, failed.clone()), Some(Event::Ended)),
        (Some(&failed), &desired(TaskState::Shutdown, failed.clone()), None),
        (Some(&running()), &stopping, Some(Event::Stopped)),
        (Some(&stopping), &in_state(stopping.clone(), TaskState::Shutdown), None),
    ] {
        assert_eq!(Event::of(before, after), expected, "{before:?} to {after:?}");
    }
}

#[test]
fn a_stop_names_what_has_changed() {
    type Edit = fn(&mut Node, &mut Service);
    let cases: [(Edit, &str); 4] = [
        (|_, _| {}, "its service needs fewer tasks"),
        (|node, _| node.status.state = NodeState::Down, "its node is down"),
        (|node, _| node.spec.availability = Availability::Drain, "its node is drained"),
        (
            |_, service| {
                service.spec_version += 1;
                Arc::make_mut(&mut Arc::make_mut(&mut service.spec).task).force_update += 1;
            },
            "its service was updated",
        ),
    ];

    for (edit, expected) in cases {
        let mut node = node(1);
        let mut service = service(1, &[]);
        edit(&mut node, &mut service);

        let mut tx = Transaction::trial_on(Tables::default().into(), std::time::SystemTime::UNIX_EPOCH);
        tx.create(node);
        tx.create(service);
        assert_eq!(Event::Stopped.reason(&tx, &desired(TaskState::Shutdown, running())), expected);
    }
}
