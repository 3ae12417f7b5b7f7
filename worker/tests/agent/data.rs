//! Secrets and configs on a node.

use std::sync::Arc;

use engine::runtime::fake::Call;
use proto::wire::assignment::Item;
use proto::wire::assignment_change::AssignmentAction;
use proto::wire::{self, TaskState};

use super::manager::{Manager, change};
use super::node::{Node, container, desired, task};
use super::wait::{wait_for, wait_until};

const PASSWORD: &[u8] = b"correct horse";

fn with_secrets(id: &str, host: u8, names: &[&str]) -> wire::Task {
    let reference = |name: &&str| wire::SecretReference {
        secret_id: format!("id-{name}"),
        secret_name: (*name).into(),
        ..Default::default()
    };
    let mut task = task(id, host);
    container(&mut task).secrets = names.iter().map(reference).collect();
    task
}

fn secret(name: &str, data: &[u8], templating: &str) -> wire::AssignmentChange {
    let templating = Some(wire::Driver { name: templating.into(), ..Default::default() });
    let spec = Some(wire::SecretSpec { data: data.into(), templating, ..Default::default() });
    change(
        AssignmentAction::Update,
        Item::Secret(wire::Secret { id: format!("id-{name}"), spec, ..Default::default() }),
    )
}

async fn waits(manager: &Manager, task: &str, message: &str) {
    let has_it =
        |status: &wire::TaskStatus| status.message == message && status.state() == TaskState::Preparing;
    wait_for(&manager.state.statuses, message, |all| all.get(task)?.iter().any(has_it).then_some(())).await;
}

fn file(node: &Node, task: &str, index: usize) -> Vec<u8> {
    node.runtime.config(task).unwrap().secret_files[index].data.expose().clone()
}

#[tokio::test]
async fn a_task_waits_for_its_data_which_stay_in_memory_while_they_are_needed() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![with_secrets("t1", 3, &["db", "url"])]);
    manager.state.data.send_replace(vec![secret("db", PASSWORD, "")]);
    let worker = node.start(&[&manager]);
    waits(&manager, "t1", "preparing: waiting for secret url").await;
    assert!(node.runtime.config("t1").is_none());
    manager.state.data.send_replace(vec![secret("url", br#"{{.Task.Slot}}:{{secret "db"}}"#, "golang")]);
    manager.reported("t1", TaskState::Running).await;
    assert_eq!((file(&node, "t1", 0), file(&node, "t1", 1)), (PASSWORD.into(), b"1:correct horse".into()));

    let password = Arc::downgrade(&node.runtime.config("t1").unwrap().secret_files[0].data);
    node.runtime.exit("t1", 0);
    manager.reported("t1", TaskState::Complete).await;
    let removed = Item::Secret(wire::Secret { id: "id-db".into(), ..Default::default() });
    manager.state.data.send_replace(vec![change(AssignmentAction::Remove, removed)]);
    wait_until("the secret is freed", || password.strong_count() == 0).await;
    worker.stop().await;
    let saved = std::fs::read(node.database()).unwrap();
    assert!(!saved.windows(PASSWORD.len()).any(|window| window == PASSWORD));
}

#[tokio::test]
async fn a_new_session_keeps_the_data_that_tasks_still_need() {
    let (node, first, second) = (Node::new(), Manager::start("m1").await, Manager::start("m2").await);
    first.assign(vec![with_secrets("t1", 3, &["db", "key"]), with_secrets("t2", 4, &["old"])]);
    first.state.data.send_replace(vec![secret("db", PASSWORD, ""), secret("old", b"x", "")]);
    first.name_managers(&[&first, &second]);
    let worker = node.start(&[&first]);
    first.reported("t2", TaskState::Running).await;
    waits(&first, "t1", "preparing: waiting for secret key").await;
    let old = Arc::downgrade(&node.runtime.config("t2").unwrap().secret_files[0].data);

    second.assign(vec![with_secrets("t1", 3, &["db", "key"]), with_secrets("t3", 5, &["db"])]);
    second.state.data.send_replace(vec![secret("key", b"k", "")]);
    drop(first);
    for task in ["t1", "t3"] {
        second.reported(task, TaskState::Running).await;
        assert_eq!(file(&node, task, 0), PASSWORD);
    }
    wait_until("the secret of the removed task is freed", || old.strong_count() == 0).await;
    worker.stop().await;
}

#[tokio::test]
async fn after_a_restart_only_tasks_that_were_not_started_need_their_data() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let (runs, ready) = (with_secrets("runs", 3, &["db"]), with_secrets("ready", 4, &["db"]));
    manager.assign(vec![runs.clone(), desired(ready.clone(), TaskState::Ready)]);
    manager.state.data.send_replace(vec![secret("db", PASSWORD, "")]);
    let worker = node.start(&[&manager]);
    manager.reported("runs", TaskState::Running).await;
    manager.reported("ready", TaskState::Ready).await;
    worker.stop().await;

    let manager = Manager::start("m1").await;
    manager.assign(vec![runs, ready, with_secrets("never", 5, &["other"])]);
    let worker = node.start(&[&manager]);
    manager.reported("runs", TaskState::Running).await;
    waits(&manager, "ready", "preparing: waiting for secret db").await;
    manager.state.data.send_replace(vec![secret("db", PASSWORD, "")]);
    manager.reported("ready", TaskState::Running).await;
    let calls = node.runtime.calls();
    assert!(calls.contains(&(Call::Remove, "ready".into())), "the container is created anew");
    assert!(!calls.contains(&(Call::Remove, "runs".into())));
    worker.shutdown().await.unwrap();
    assert_eq!(manager.states("never").last(), Some(&TaskState::Shutdown));
}

#[tokio::test]
async fn unusable_data_reject_only_their_tasks() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![with_secrets("t1", 3, &["a"]), with_secrets("t2", 4, &["b"]), task("t3", 5)]);
    manager.state.data.send_replace(vec![secret("a", b"x\n{{horse}}", "golang"), secret("b", b"x", "jinja")]);
    let worker = node.start(&[&manager]);
    let rejected = manager.reported("t1", TaskState::Rejected).await;
    assert_eq!(rejected.err, "secret a: template, line 2, column 1: there is no such function");
    assert!(manager.reported("t2", TaskState::Rejected).await.err.starts_with("secret b: spec.templating"));
    manager.reported("t3", TaskState::Running).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_message_may_have_twenty_mebibytes() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let names: Vec<String> = (0..42).map(|number| format!("big{number}")).collect();
    manager.assign(vec![with_secrets("t1", 3, &Vec::from_iter(names.iter().map(String::as_str)))]);
    manager.state.data.send_replace(names.iter().map(|name| secret(name, &vec![7; 500 << 10], "")).collect());
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    assert_eq!(file(&node, "t1", 41).len(), 500 << 10);
    worker.stop().await;
}
