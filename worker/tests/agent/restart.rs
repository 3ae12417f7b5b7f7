//! A node that restarts adopts its tasks without disturbing them.

use engine::runtime::fake::{Call, Fault};
use engine::runtime::{ContainerConfig, Runtime, Status};
use netdriver::SandboxKey;
use proto::network::Endpoint;
use proto::wire::{self, TaskState};

use super::dns::{Found, ask};
use super::manager::Manager;
use super::node::{Node, container, endpoint, task};
use super::wait::{wait_for, wait_until};

fn stranger() -> ContainerConfig {
    ContainerConfig { id: "stranger".into(), ..ContainerConfig::default() }
}

#[tokio::test]
async fn running_tasks_are_adopted_without_a_manager() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let tasks = vec![task("runs", 3), without_restarts(task("ends", 4))];
    manager.assign(tasks.clone());
    let worker = node.start(&[&manager]);
    manager.reported("runs", TaskState::Running).await;
    manager.reported("ends", TaskState::Running).await;
    worker.stop().await;
    drop(manager);
    assert!(node.runtime.calls().iter().all(|(call, _)| !matches!(call, Call::Stop | Call::Remove)));

    node.runtime.exit("ends", 7);
    node.runtime.put(stranger(), Status::Running { pid: 99 });
    let network = node.kernel.state().networks.into_values().next();
    let worker = node.start(&[]);
    // The task that has ended is removed without a manager. The network stays, since the other task needs it.
    node.runtime.called(Call::Remove, "ends").await;
    assert_eq!(node.kernel.state().networks.into_values().next(), network);
    assert!(node.kernel.state().sandboxes.contains_key(&SandboxKey::new("runs")));
    assert!(node.runtime.config("stranger").is_some(), "no manager has sent the assigned tasks yet");
    wait_until("adopted", || worker.stats().tasks == 2).await;
    worker.stop().await;

    let manager = Manager::start("m1").await;
    manager.assign(tasks);
    let worker = node.start(&[&manager]);
    let ended = manager.reported("ends", TaskState::Failed).await;
    assert_eq!(ended.err, "task: non-zero exit (7)");
    manager.reported("runs", TaskState::Running).await;
    node.runtime.called(Call::Remove, "stranger").await;
    wait_until("the stranger is gone", || node.runtime.config("stranger").is_none()).await;
    let calls = node.runtime.calls();
    let about = |call, id: &str| calls.iter().filter(|made| **made == (call, id.to_owned())).count();
    assert_eq!((about(Call::Start, "runs"), about(Call::Start, "ends")), (1, 1));
    assert_eq!((about(Call::Stop, "runs"), about(Call::Remove, "runs")), (0, 0));
    worker.stop().await;
}

fn without_restarts(mut task: wire::Task) -> wire::Task {
    let condition = wire::restart_policy::RestartCondition::None.into();
    task.spec.as_mut().unwrap().restart = Some(wire::RestartPolicy { condition, ..Default::default() });
    task
}

/// The directory of some seconds before is saved, whether the worker was stopped or killed.
#[tokio::test]
async fn names_resolve_without_a_manager_and_the_next_one_continues_the_directory() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let other = Endpoint {
        ready: true,
        service_name: "db".into(),
        service_id: "s2".into(),
        ..endpoint("t9", "n2", "192.0.2.2", 9)
    };
    manager.endpoints(vec![other.clone()]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    worker.stop().await;
    drop(manager);

    node.kernel.resolvers.send_replace(Default::default());
    let desired = node.kernel.state();
    let worker = node.start(&[]);
    let key = SandboxKey::new("t1");
    let resolver = wait_for(&node.kernel.resolvers, "resolver", |all| all.get(&key).copied()).await;
    assert_eq!(ask(resolver, "db").await, Found::addresses(&["10.0.9.9"]));
    assert_eq!(node.kernel.state(), desired, "the kernel may have later updates than the database");
    worker.stop().await;

    let manager = Manager::start("m1").await;
    manager.assign(vec![task("t1", 3)]);
    manager.endpoints(vec![other]);
    let worker = node.start(&[&manager]);
    let networks =
        wait_for(&manager.state.known_networks, "directory stream", |known| known.first().cloned()).await;
    let [known] = &networks[..] else { panic!("{networks:?}") };
    assert_eq!((known.network_id.as_str(), known.moment.map(|moment| moment.mark)), ("net1", Some(1)));
    worker.stop().await;
}

#[tokio::test]
async fn tasks_have_failed_after_a_reboot() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    worker.stop().await;
    let config = node.runtime.config("t1").unwrap();
    node.runtime.put(config, Status::Created);
    node.kernel.set_state(netdriver::Desired::default());

    let worker = node.start(&[&manager]);
    assert!(manager.reported("t1", TaskState::Failed).await.err.contains("restarted"));
    let starts = node.runtime.calls().into_iter().filter(|(call, _)| *call == Call::Start).count();
    assert_eq!(starts, 1);
    worker.stop().await;
}

#[tokio::test]
async fn an_interrupted_start_stays_the_cause_if_the_node_restarts_again() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    for interrupted in [Call::Start, Call::Stop] {
        node.runtime.fail(interrupted, Fault::Hang);
        let worker = node.start(&[&manager]);
        node.runtime.called(interrupted, "t1").await;
        worker.stop().await;
    }

    // The stop has ended the process of the OCI runtime.
    node.runtime.exit("t1", 2);
    let worker = node.start(&[&manager]);
    let failed = manager.reported("t1", TaskState::Failed).await;
    assert!(failed.err.ends_with("the node may have been restarted"), "{}", failed.err);
    worker.stop().await;
}

#[tokio::test]
async fn tasks_missing_from_the_first_set_are_stopped_and_removed() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("stays", 3), task("goes", 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("stays", TaskState::Running).await;
    manager.reported("goes", TaskState::Running).await;
    worker.stop().await;
    manager.assign(vec![task("stays", 3)]);
    let worker = node.start(&[&manager]);
    node.runtime.called(Call::Stop, "goes").await;
    wait_until("only one is left", || worker.stats().tasks == 1).await;
    assert!(node.runtime.config("goes").is_none() && node.runtime.config("stays").is_some());
    node.kernel.until("sandbox gone", |kernel_state| kernel_state.sandboxes.len() == 1).await;
    worker.stop().await;
}

#[tokio::test]
async fn credentials_for_registries_and_volumes_are_not_saved() {
    const SECRET: &str = "eyJ1c2VybmFtZSI6InUiLCJwYXNzd29yZCI6InAifQ==";
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let mut private = task("t1", 3);
    let registry_auth = SECRET.to_owned();
    container(&mut private).pull_options = Some(wire::container_spec::PullOptions { registry_auth });
    let driver = wire::Driver { name: String::new(), options: [("o".into(), SECRET.into())].into() };
    container(&mut private).mounts = vec![wire::Mount {
        r#type: wire::mount::Type::Volume.into(),
        target: "/d".into(),
        volume_options: Some(wire::mount::VolumeOptions {
            driver_config: Some(driver),
            ..Default::default()
        }),
        ..Default::default()
    }];
    manager.assign(vec![private]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    worker.stop().await;
    let bytes = std::fs::read(node.database()).unwrap();
    let holds = |text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
    assert!(holds(b"nginx") && !holds(SECRET.as_bytes()));
}

#[tokio::test]
async fn without_its_database_a_node_adopts_the_assigned_tasks() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let mut tasks = vec![task("runs", 3), task("gone", 4)];
    manager.assign(tasks.clone());
    let worker = node.start(&[&manager]);
    manager.reported("runs", TaskState::Running).await;
    manager.reported("gone", TaskState::Running).await;
    worker.stop().await;
    std::fs::remove_file(node.database()).unwrap();
    node.runtime.remove("gone").await.unwrap();

    for task in &mut tasks {
        task.status.as_mut().unwrap().state = TaskState::Running.into();
    }
    let manager = Manager::start("m1").await;
    manager.assign(tasks);
    let worker = node.start(&[&manager]);
    manager.reported("runs", TaskState::Running).await;
    assert!(manager.reported("gone", TaskState::Failed).await.err.contains("its container is gone"));
    let starts = node.runtime.calls().into_iter().filter(|(call, _)| *call == Call::Start).count();
    assert_eq!(starts, 2, "each once, before the database was removed");
    worker.stop().await;
}
