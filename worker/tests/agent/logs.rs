//! The output that a node publishes for a subscription.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use engine::logs::{LogLine, LogSource};
use proto::wire::{LogSelector, LogSubscriptionOptions, SubscriptionMessage, TaskState};
use worker::Worker;

use super::manager::Manager;
use super::node::{Node, task};
use super::wait::wait_for;

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(second)
}

/// Starts a task that has written `count` lines of `bytes`, one in each second.
async fn start(node: &Node, manager: &Manager, count: u64, bytes: usize) -> Worker {
    let line = |second| LogLine { time: at(second), source: LogSource::Stdout, data: vec![b'x'; bytes] };
    node.runtime.set_logs("t1", (0..count).map(line).collect());
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[manager]);
    manager.reported("t1", TaskState::Running).await;
    worker
}

fn subscribe(manager: &Manager, options: LogSubscriptionOptions) {
    let selector = Some(LogSelector { task_ids: vec!["t1".into()], ..Default::default() });
    manager.subscribe(SubscriptionMessage {
        id: "sub".into(),
        selector,
        options: Some(options),
        close: false,
    });
}

/// Waits for the end of the subscription, and returns the seconds of its lines.
async fn published(manager: &Manager) -> Vec<i64> {
    wait_for(&manager.state.published_logs, "end of the subscription", |published| {
        let lines = published.iter().flat_map(|message| &message.messages);
        published.last()?.close.then(|| lines.map(|line| line.timestamp.unwrap().seconds).collect())
    })
    .await
}

#[tokio::test]
async fn output_is_published_completely_in_few_messages() {
    for is_first_release in [false, true] {
        let (node, manager) = (Node::new(), Manager::start("m1").await);
        manager.state.is_first_release.store(is_first_release, Ordering::Relaxed);
        let worker = start(&node, &manager, 20_000, 10).await;
        subscribe(&manager, LogSubscriptionOptions::default());
        assert_eq!(published(&manager).await, Vec::from_iter(0..20_000));
        assert!(manager.state.published_logs.borrow().len() < 40);
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_follower_ends_at_its_limit_of_time() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let worker = start(&node, &manager, 10, 10).await;
    subscribe(
        &manager,
        LogSubscriptionOptions { follow: true, until: Some(at(2).into()), ..Default::default() },
    );
    assert_eq!(published(&manager).await, [0, 1, 2]);
    worker.stop().await;
}

#[tokio::test]
async fn output_that_nobody_reads_holds_up_no_heartbeat() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    let worker = start(&node, &manager, 1000, 16 << 10).await;
    manager.state.stalls_logs.store(true, Ordering::Relaxed);
    subscribe(&manager, LogSubscriptionOptions::default());
    wait_for(&manager.state.published_logs, "output", |published| published.first().map(drop)).await;
    manager.keeps_its_session().await;
    worker.stop().await;
}
