//! The life of a task, from its assignment until everything is removed.

use engine::Error;
use engine::runtime::Controller;
use engine::runtime::fake::{Call, Fault};
use netdriver::{PeerKey, SandboxKey};
use proto::wire::TaskState;

use super::manager::Manager;
use super::node::{Node, container, desired, endpoint, task};
use super::wait::{wait_for, wait_until};

#[tokio::test]
async fn a_task_runs_and_is_removed_completely() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.endpoints(vec![endpoint("t1", "n1", "192.0.2.1", 3), endpoint("t9", "n2", "192.0.2.2", 4)]);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    let running = manager.reported("t1", TaskState::Running).await;
    assert_eq!((running.message.as_str(), running.err.as_str()), ("started", ""));
    assert!(manager.states("t1").is_sorted(), "{:?}", manager.states("t1"));
    assert_eq!(worker.stats().tasks_running, 1);

    let config = node.runtime.config("t1").unwrap();
    assert_eq!(config.netns.to_str().unwrap(), "/netns/s-t1");
    assert_eq!(config.hosts[0].names, ["t1"]);
    let kernel_state = node.kernel.state();
    let overlay = kernel_state.overlays().next().unwrap();
    assert_eq!(overlay.vni, 4097);
    assert_eq!(overlay.local.to_string(), "127.0.0.1", "the address from which the node reaches the manager");
    assert_eq!(
        overlay.peers.keys().collect::<Vec<_>>(),
        [&PeerKey::new("t9")],
        "without the endpoints of this node"
    );
    let sandbox = &kernel_state.sandboxes[&SandboxKey::new("t1")];
    assert!(sandbox.outbound);
    assert_eq!(sandbox.attachments[0].mac.to_string(), "02:42:0a:00:09:03");

    node.runtime.exit("t1", 0);
    manager.reported("t1", TaskState::Complete).await;
    node.runtime.called(Call::Remove, "t1").await;
    node.kernel
        .until("network gone", |kernel_state| {
            kernel_state.networks.is_empty() && kernel_state.sandboxes.is_empty()
        })
        .await;
    assert_eq!(worker.stats().tasks, 1, "the status is kept until the managers remove the task");
    manager.assign(vec![]);
    wait_until("forgotten", || worker.stats().tasks == 0).await;
    worker.stop().await;
}

#[tokio::test]
async fn the_end_of_a_task_is_reported_after_its_network_is_removed() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3), task("t2", 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    manager.reported("t2", TaskState::Running).await;
    node.kernel.delays_removals.send_replace(true);
    let before = node.kernel.reconciliations.borrow().len();
    node.runtime.exit("t1", 3);
    wait_for(&node.kernel.reconciliations, "pass that removes", |passes| {
        (passes.len() > before).then_some(())
    })
    .await;
    // The reports of other tasks do not wait for it.
    node.runtime.exit("t2", 0);
    assert_eq!(manager.states("t1").last(), Some(&TaskState::Running));
    assert!(node.kernel.state().sandboxes.contains_key(&SandboxKey::new("t1")));
    node.kernel.delays_removals.send_replace(false);
    let failed = manager.reported("t1", TaskState::Failed).await;
    assert_eq!(failed.err, "task: non-zero exit (3)");
    assert!(!node.kernel.state().sandboxes.contains_key(&SandboxKey::new("t1")));
    worker.stop().await;
}

#[tokio::test]
async fn a_task_follows_its_desired_state() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![desired(task("t1", 3), TaskState::Ready)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Ready).await;
    assert!(node.runtime.calls().iter().all(|(call, _)| *call != Call::Start));
    manager.assign(vec![task("t1", 3)]);
    manager.reported("t1", TaskState::Running).await;
    manager.assign(vec![desired(task("t1", 3), TaskState::Shutdown)]);
    manager.reported("t1", TaskState::Shutdown).await;
    node.runtime.called(Call::Stop, "t1").await;
    assert!(node.kernel.state().sandboxes.is_empty());
    worker.stop().await;
}

#[tokio::test]
async fn tasks_that_cannot_be_prepared_are_rejected_with_the_reason() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let gone = Error::NoSuchImage { image: "nginx".into() };
    node.runtime.fail(Call::Pull, Fault::Error(gone));
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    assert_eq!(manager.reported("t1", TaskState::Rejected).await.err, "No such image: nginx");

    let (mut unsupported, mut damaged) = (task("t2", 4), task("t3", 5));
    container(&mut unsupported).isolation = 2;
    damaged.networks[0].network.as_mut().unwrap().driver_state = None;
    manager.assign(vec![unsupported, damaged]);
    let rejected = manager.reported("t2", TaskState::Rejected).await;
    assert_eq!(
        rejected.err,
        "task.spec.container.isolation: isolation modes are not supported by this version"
    );
    let damaged = manager.reported("t3", TaskState::Rejected).await;
    assert_eq!(damaged.err, "networks[0].network.driver_state is missing");
    node.kernel
        .until("nothing left", |kernel_state| {
            kernel_state.sandboxes.is_empty() && kernel_state.networks.is_empty()
        })
        .await;
    worker.stop().await;
}

#[tokio::test]
async fn the_managers_learn_that_the_node_lacks_a_path() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.fail(Call::Create, Fault::Error(Error::BindSource("/srv/data".into())));
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    let rejected = manager.reported("t1", TaskState::Rejected).await;
    assert_eq!(rejected.message, "the node lacks the path of a bind mount");
    assert_eq!(rejected.cause(), proto::wire::task_status::Cause::MissingPath);
    assert!(rejected.err.contains("/srv/data"), "{}", rejected.err);
    worker.stop().await;
}

#[tokio::test]
async fn a_lost_answer_does_not_start_a_container_twice() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let lost = || Fault::Lost(Error::Unavailable { reason: "gone for a moment".into() });
    node.runtime.fail(Call::Create, lost());
    node.runtime.fail(Call::Start, lost());
    node.runtime.fail(Call::Wait, Fault::Error(Error::Unavailable { reason: "again".into() }));
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    node.runtime.exit("t1", 0);
    manager.reported("t1", TaskState::Complete).await;
    let starts = node.runtime.calls().into_iter().filter(|(call, _)| *call == Call::Start).count();
    assert_eq!(starts, 1);
    worker.stop().await;
}

#[tokio::test]
async fn a_task_fails_if_its_shim_is_killed_before_it_is_watched() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.fail(Call::Wait, Fault::Error(Error::NotRunning { id: "t1".into() }));
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    assert_eq!(manager.reported("t1", TaskState::Failed).await.err, "task: the container's shim was killed");
    node.runtime.called(Call::Remove, "t1").await;
    worker.stop().await;
}

#[tokio::test]
async fn a_task_runs_with_a_warning_if_the_node_cannot_enforce_its_limit() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.remove_controller(Controller::Pids);
    let mut limited = task("t1", 3);
    container(&mut limited).pids_limit = 10;
    manager.assign(vec![limited, task("t2", 4)]);
    let worker = node.start(&[&manager]);
    let warning = manager.reported("t1", TaskState::Running).await.err;
    assert!(warning.starts_with("warning: ") && warning.contains("cgroup_enable=pids"), "{warning}");
    assert_eq!(manager.reported("t2", TaskState::Running).await.err, "");
    worker.stop().await;
}

#[tokio::test]
async fn an_image_that_is_removed_after_its_pull_is_pulled_again() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.fail(Call::Create, Fault::Error(Error::NoSuchImage { image: "nginx".into() }));
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    let pulls = node.runtime.calls().into_iter().filter(|(call, _)| *call == Call::Pull).count();
    assert_eq!(pulls, 2);
    worker.stop().await;
}

#[tokio::test]
async fn a_task_can_end_during_a_pull_that_hangs() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    node.runtime.fail(Call::Pull, Fault::Hang);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    node.runtime.called(Call::Pull, "nginx").await;
    manager.assign(vec![desired(task("t1", 3), TaskState::Remove)]);
    manager.reported("t1", TaskState::Shutdown).await;
    worker.stop().await;
}

#[tokio::test]
async fn leaving_the_swarm_ends_reports_and_removes_all_tasks() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3), task("t2", 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    manager.reported("t2", TaskState::Running).await;
    worker.shutdown().await.unwrap();
    for id in ["t1", "t2"] {
        assert_eq!(manager.states(id).last(), Some(&TaskState::Shutdown));
        assert!(node.runtime.config(id).is_none());
    }
    assert_eq!(node.kernel.state(), netdriver::Desired::default());
    let again = node.start(&[]);
    assert_eq!(again.stats().tasks, 0);
    again.stop().await;
}

#[tokio::test]
async fn many_concurrent_tasks_need_few_reconciliations_and_reports() {
    const TASKS: usize = 100;
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let ids: Vec<String> = (0..TASKS).map(|i| format!("t{i}")).collect();
    let worker = node.start(&[&manager]);
    manager.sessions(1).await;
    let begun = std::time::Instant::now();
    manager.assign(ids.iter().zip(3..).map(|(id, host)| task(id, host)).collect());
    for id in &ids {
        manager.reported(id, TaskState::Running).await;
    }
    let (passes, calls) = (node.kernel.reconciliations.borrow().len(), *manager.state.status_calls.borrow());
    println!("{TASKS} tasks in {:?}, {passes} passes, {calls} calls", begun.elapsed());
    assert!(passes < TASKS / 4, "{passes} passes");
    assert!(calls < TASKS / 2, "{calls} calls");
    worker.stop().await;
}
