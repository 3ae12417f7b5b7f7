//! Sessions with managers, whose end does not affect tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::runtime::fake::Call;
use parking_lot::Mutex;
use proto::Dial;
use proto::wire::TaskState;
use tokio::time::Instant;
use tonic::transport::Channel;
use worker::{Config, Worker};

use super::manager::Manager;
use super::node::{Node, task};
use super::wait::{wait_for, wait_until};

#[tokio::test]
async fn a_session_with_another_manager_does_not_affect_tasks() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    for manager in [&first, &second] {
        manager.assign(vec![task("t1", 3)]);
        manager.name_managers(&[&first, &second]);
    }
    let worker = node.start(&[&first]);
    first.reported("t1", TaskState::Running).await;
    let session = worker.session();
    assert_eq!(session.borrow().managers.len(), 2);
    assert_eq!(session.borrow().root_ca, b"root");
    assert_eq!(session.borrow().node.as_ref().unwrap().id.as_str(), "n1");

    drop(first);
    second.sessions(1).await;
    node.runtime.exit("t1", 0);
    second.reported("t1", TaskState::Complete).await;
    assert!(node.runtime.calls().iter().all(|(call, _)| *call != Call::Stop));
    worker.stop().await;
}

#[tokio::test]
async fn the_next_manager_gets_the_index_of_the_directory() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    for (manager, index) in [(&first, 7), (&second, 5)] {
        manager.state.directory_index.store(index, Ordering::Relaxed);
        manager.assign(vec![task("t1", 3)]);
        manager.name_managers(&[&first, &second]);
    }
    let worker = node.start(&[&first]);
    first.reported("t1", TaskState::Running).await;
    assert_eq!(*first.state.known_indexes.borrow(), [0]);
    drop(first);
    wait_for(&second.state.known_indexes, "directory stream", |known| (known[..] == [7]).then_some(())).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_node_counts_as_removed_only_if_all_managers_refuse_it() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    for manager in [&first, &second] {
        manager.name_managers(&[&first, &second]);
    }
    // One of the managers lags behind.
    first.state.rejects_node.store(true, Ordering::Relaxed);
    let worker = node.start(&[&first, &second]);
    let mut session = worker.session();
    session.wait_for(|view| view.node.is_some()).await.unwrap();
    assert!(!session.borrow().removed);
    worker.stop().await;

    second.state.rejects_node.store(true, Ordering::Relaxed);
    let (of_first, of_second) = (*first.state.sessions.borrow(), *second.state.sessions.borrow());
    let worker = node.start(&[&first, &second]);
    let mut session = worker.session();
    session.wait_for(|view| view.removed).await.unwrap();
    assert!(*first.state.sessions.borrow() > of_first && *second.state.sessions.borrow() > of_second);
    worker.stop().await;
}

#[tokio::test]
async fn the_list_of_managers_survives_a_restart() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    first.name_managers(&[&first, &second]);
    let worker = node.start(&[&first]);
    let mut session = worker.session();
    session.wait_for(|view| view.managers.len() == 2).await.unwrap();
    // The list is saved during the session, and the next start can use it only after that.
    let managers = || std::fs::read(node.database()).unwrap();
    let addr = second.addr.to_string();
    wait_until("the list is written", || managers().windows(addr.len()).any(|w| w == addr.as_bytes())).await;
    worker.stop().await;
    drop(first);
    let worker = node.start(&[]);
    second.sessions(1).await;
    worker.stop().await;
}

#[tokio::test]
async fn managers_are_told_about_a_new_route() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let worker = node.start(&[&manager]);
    manager.sessions(1).await;
    node.kernel.routes.send_modify(|routes| _ = routes.insert("10.0.1.0/24".parse().unwrap()));
    let expected = ["", "10.0.1.0/24"];
    wait_for(&manager.state.routes, "new route", |routes| (routes[..] == expected).then_some(())).await;
    worker.stop().await;
}

#[tokio::test]
async fn unacknowledged_statuses_are_sent_to_the_next_manager() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    first.state.rejects_statuses.store(true, Ordering::Relaxed);
    first.assign(vec![task("t1", 3)]);
    second.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&first, &second]);
    second.reported("t1", TaskState::Running).await;
    assert!(first.states("t1").is_empty());
    worker.stop().await;
}

#[tokio::test]
async fn a_node_leaves_a_manager_that_does_not_answer_heartbeats() {
    let node = Node::new();
    let (silent, other) = (Manager::start("m1").await, Manager::start("m2").await);
    silent.state.ignores_heartbeats.store(true, Ordering::Relaxed);
    silent.name_managers(&[&silent, &other]);
    let worker = node.start(&[&silent]);
    silent.sessions(1).await;
    other.sessions(1).await;
    wait_until("heartbeats have the period that the manager has set", || {
        other.state.heartbeats.load(Ordering::Relaxed) > 3
    })
    .await;
    worker.stop().await;
}

#[tokio::test]
async fn a_change_out_of_order_ends_only_the_session() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    manager.state.skips_assignments.store(true, Ordering::Relaxed);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    manager.state.skips_assignments.store(false, Ordering::Relaxed);
    manager.assign(vec![task("t1", 3), task("t2", 4)]);
    manager.reported("t2", TaskState::Running).await;
    assert_eq!(*manager.state.sessions.borrow(), 2);
    assert!(node.runtime.calls().iter().all(|(call, _)| *call != Call::Stop));
    worker.stop().await;
}

/// Records the times of all calls, and never connects.
struct NeverConnects(Mutex<Vec<Instant>>);

impl Dial for NeverConnects {
    fn channel(&self, _: &str) -> Channel {
        self.0.lock().push(Instant::now());
        Channel::from_static("http://127.0.0.1:1").connect_lazy()
    }
}

#[tokio::test(start_paused = true)]
async fn attempts_are_at_most_four_seconds_apart() {
    let (node, dial) = (Node::new(), Arc::new(NeverConnects(Mutex::default())));
    let worker = Worker::start(Config {
        node_id: "n1".into(),
        hostname: "h1".into(),
        labels: Default::default(),
        dial: Some(dial.clone()),
        managers: vec!["192.0.2.1:2377".into()],
        engine: node.engine(engine::Owner::SwarmTask),
        data_root: node.dir.path().to_owned(),
        data_path_addr: None,
        local_manager: tokio::sync::watch::channel(None).1,
        tls: tokio::sync::watch::channel(Default::default()).1,
        parallel_starts: 1,
        generic_resources: Default::default(),
        tunnel_socket: Default::default(),
        upgrade_socket: Default::default(),
        peer_endpoint: None,
    })
    .unwrap();
    // The paused clock does not advance by itself while the thread of the local database runs.
    for _ in 0..6_000 {
        tokio::time::advance(Duration::from_millis(10)).await;
        tokio::task::yield_now().await;
    }
    let attempts = dial.0.lock().clone();
    let delays: Vec<Duration> = attempts.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!((16..30).contains(&attempts.len()), "{delays:?}");
    assert!(delays[0] <= Duration::from_millis(120), "{delays:?}");
    let slow = delays.last().unwrap();
    assert!((Duration::from_millis(1_900)..=Duration::from_millis(4_100)).contains(slow), "{delays:?}");
    let view = worker.session().borrow().clone();
    let error = view.error.unwrap();
    assert!(error.starts_with("manager 192.0.2.1:2377: the connection has failed: "), "{error}");
    worker.stop().await;
}

#[tokio::test]
async fn a_node_of_a_large_swarm_tries_once_and_then_waits_for_its_turn() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    // Any part of this window outlasts the test.
    manager
        .state
        .reconnect_window
        .send_replace(Some(prost_types::Duration { seconds: 10_000_000, nanos: 0 }));
    let worker = node.start(&[&manager]);
    wait_until("two heartbeats", || manager.state.heartbeats.load(Ordering::Relaxed) >= 2).await;
    manager.state.rejects_node.store(true, Ordering::Relaxed);
    manager.state.ignores_heartbeats.store(true, Ordering::Relaxed);
    manager.sessions(2).await;
    let third = tokio::time::timeout(Duration::from_secs(1), manager.sessions(3)).await;
    assert!(third.is_err(), "the node has tried again at once");
    worker.stop().await;
}
