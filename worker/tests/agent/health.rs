//! Tasks with a health check: when they are reported as running, and how unhealthy ones end.

use std::time::{Duration, SystemTime};

use engine::Error;
use engine::runtime::fake::{Call, Fault};
use proto::health::health::State;
use proto::wire::{self, TaskState};

use super::manager::Manager;
use super::node::{Node, container, desired, task};
use super::wait::{wait_for, wait_until};

const INTERVAL: Duration = Duration::from_millis(20);

fn checked(id: &str, host: u8, start_period: Duration) -> wire::Task {
    let mut task = task(id, host);
    container(&mut task).healthcheck = Some(wire::HealthConfig {
        test: vec!["CMD".into(), "check".into()],
        interval: INTERVAL.try_into().ok(),
        start_period: start_period.try_into().ok(),
        start_interval: INTERVAL.try_into().ok(),
        ..Default::default()
    });
    task
}

fn call_count(node: &Node, call: Call, id: &str) -> usize {
    node.runtime.calls().iter().filter(|(made, about)| *made == call && about == id).count()
}

fn health(status: &wire::TaskStatus) -> &proto::health::Health {
    let Some(wire::task_status::RuntimeStatus::Container(container)) = &status.runtime_status else {
        panic!("no container in {status:?}");
    };
    container.health.as_ref().unwrap()
}

#[tokio::test]
async fn a_task_is_reported_as_running_once_its_check_has_succeeded() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.set_health("t1", 1, "connecting\nrefused");
    manager.assign(vec![checked("t1", 3, Duration::from_secs(600)), task("t2", 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("t2", TaskState::Running).await;
    wait_until("probed", || call_count(&node, Call::Probe, "t1") > 5).await;
    let status = wait_for(&manager.state.statuses, "a failing check", |reports| {
        reports.get("t1")?.iter().find(|status| !status.err.is_empty()).cloned()
    })
    .await;
    assert_eq!((status.state(), status.err.as_str()), (TaskState::Starting, "health check: refused"));
    assert_eq!((health(&status).state(), health(&status).failing_streak), (State::Starting, 0));
    // The status before the first failure may be replaced before it is sent, so only failures are counted.
    let failures = manager.state.statuses.borrow()["t1"].iter().filter(|sent| !sent.err.is_empty()).count();
    assert_eq!(failures, 1, "the same failure is reported once");

    node.runtime.set_health("t1", 0, "fine");
    let running = manager.reported("t1", TaskState::Running).await;
    assert_eq!((running.err.as_str(), health(&running).state()), ("", State::Healthy));
    assert_eq!(health(&running).probes.last().unwrap().output, "fine");
    assert_eq!(call_count(&node, Call::Probe, "t2"), 0, "no check runs for a task that has none");
    worker.stop().await;
}

#[tokio::test]
async fn an_unhealthy_task_is_drained_stopped_and_reported_as_failed() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![checked("t1", 3, Duration::ZERO)]);
    let worker = node.start(&[&manager]);
    let since = manager.reported("t1", TaskState::Running).await.timestamp;
    manager.state.delays_drains.send_replace(true);
    node.runtime.set_health("t1", 3, "it is broken");
    wait_for(&manager.state.drain_requests, "question", |drains| (drains == &["t1"]).then_some(())).await;
    // The manager has received the status before the drain request, so its answer accounts for it.
    let status = manager.state.statuses.borrow()["t1"].last().unwrap().clone();
    assert_eq!(
        (status.state(), status.err.as_str()),
        (TaskState::Running, "unhealthy container: it is broken")
    );
    assert_eq!((health(&status).state(), health(&status).failing_streak), (State::Unhealthy, 3));
    assert_eq!(status.timestamp, since, "it runs since then");
    assert_eq!(call_count(&node, Call::Stop, "t1"), 0);

    manager.state.delays_drains.send_replace(false);
    let failed = manager.reported("t1", TaskState::Failed).await;
    assert_eq!(
        (failed.message.as_str(), failed.err.as_str()),
        ("started", "unhealthy container: it is broken")
    );
    assert!(health(&failed).succeeded);
    assert_eq!(call_count(&node, Call::Stop, "t1"), 1);
    worker.stop().await;
}

#[tokio::test]
async fn a_task_that_never_becomes_healthy_fails_without_being_drained() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.set_health("t1", 1, "");
    manager.assign(vec![checked("t1", 3, Duration::ZERO)]);
    let worker = node.start(&[&manager]);
    let failed = manager.reported("t1", TaskState::Failed).await;
    assert_eq!(failed.err, "unhealthy container: its check exits with 1");
    assert!(!health(&failed).succeeded && !manager.states("t1").contains(&TaskState::Running));
    assert!(manager.state.drain_requests.borrow().is_empty());
    assert_eq!(call_count(&node, Call::Probe, "t1"), 3);

    // A task that has to stop before it was healthy does not wait either.
    node.runtime.set_health("t2", 1, "");
    let unready = checked("t2", 4, Duration::from_secs(600));
    manager.assign(vec![unready.clone()]);
    wait_until("probed", || call_count(&node, Call::Probe, "t2") > 0).await;
    manager.assign(vec![desired(unready, TaskState::Shutdown)]);
    manager.reported("t2", TaskState::Shutdown).await;
    assert!(manager.state.drain_requests.borrow().is_empty());
    worker.stop().await;
}

#[tokio::test]
async fn checks_without_a_result_do_not_count() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    for _ in 0..5 {
        let away = Error::Unavailable { reason: "containerd is away".into() };
        node.runtime.fail(Call::Probe, Fault::Error(away));
    }
    manager.assign(vec![checked("t1", 3, Duration::ZERO)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    let probes = call_count(&node, Call::Probe, "t1");
    assert!(probes > 5, "the task is running after {probes} checks without a result");

    // A health check that hangs does not delay the end of its task.
    node.runtime.fail(Call::Probe, Fault::Hang);
    wait_until("probed", || call_count(&node, Call::Probe, "t1") > probes).await;
    manager.assign(vec![desired(checked("t1", 3, Duration::ZERO), TaskState::Shutdown)]);
    manager.reported("t1", TaskState::Shutdown).await;
    worker.stop().await;
}

#[tokio::test]
async fn health_checks_continue_after_a_restart() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let healthy = checked("healthy", 3, Duration::ZERO);
    let unready = checked("unready", 4, Duration::from_secs(600));
    node.runtime.set_health("unready", 1, "");
    manager.assign(vec![healthy.clone(), unready.clone()]);
    let worker = node.start(&[&manager]);
    manager.reported("healthy", TaskState::Running).await;
    wait_until("probed", || call_count(&node, Call::Probe, "unready") > 0).await;
    worker.stop().await;
    drop(manager);

    // A task that was healthy before the restart is reported as running at once, whatever its check returns later.
    let manager = Manager::start("m1").await;
    manager.assign(vec![healthy, unready]);
    node.runtime.set_health("healthy", 1, "broken");
    let before = call_count(&node, Call::Probe, "healthy");
    let worker = node.start(&[&manager]);
    let running = manager.reported("healthy", TaskState::Running).await;
    assert!(health(&running).succeeded, "{running:?}");
    let failed = manager.reported("healthy", TaskState::Failed).await;
    assert_eq!(failed.err, "unhealthy container: broken");
    assert_eq!(call_count(&node, Call::Probe, "healthy"), before + 3);
    node.runtime.set_health("unready", 0, "");
    let running = manager.reported("unready", TaskState::Running).await;
    assert!(SystemTime::try_from(running.timestamp.unwrap()).unwrap() <= SystemTime::now());
    for id in ["healthy", "unready"] {
        assert_eq!(call_count(&node, Call::Start, id), 1);
    }
    worker.stop().await;
}

#[tokio::test]
async fn an_unhealthy_task_has_failed_also_if_the_node_restarts_while_it_stops() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.set_health("t1", 1, "broken");
    node.runtime.fail(Call::Stop, Fault::Hang);
    manager.assign(vec![checked("t1", 3, Duration::ZERO)]);
    let worker = node.start(&[&manager]);
    node.runtime.called(Call::Stop, "t1").await;
    worker.stop().await;

    node.runtime.exit("t1", 0);
    let worker = node.start(&[&manager]);
    assert_eq!(manager.reported("t1", TaskState::Failed).await.err, "unhealthy container: broken");
    worker.stop().await;
}
