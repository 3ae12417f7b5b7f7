//! A task stops only when other nodes do not send it new connections any more.

use std::collections::{BTreeMap, BTreeSet};

use engine::runtime::fake::Call;
use proto::network::Endpoint;
use proto::wire::task_status::RuntimeStatus;
use proto::wire::{TaskState, TaskStatus};

use super::manager::Manager;
use super::node::{Node, desired, endpoint, task};
use super::wait::wait_for;

fn stops(node: &Node) -> usize {
    node.runtime.calls().iter().filter(|(call, _)| *call == Call::Stop).count()
}

#[tokio::test]
async fn a_task_stops_once_its_manager_reports_it_as_drained() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    manager.state.delays_drains.send_replace(true);
    manager.assign(vec![desired(task("t1", 3), TaskState::Shutdown)]);
    wait_for(&manager.state.drain_requests, "drain request", |tasks| (tasks == &["t1"]).then_some(())).await;
    assert_eq!(stops(&node), 0);
    manager.state.delays_drains.send_replace(false);
    manager.reported("t1", TaskState::Shutdown).await;
    assert_eq!(stops(&node), 1);
    worker.stop().await;
}

#[tokio::test]
async fn after_the_loss_of_a_manager_the_next_one_gets_the_drain_request() {
    let node = Node::new();
    let (first, second) = (Manager::start("m1").await, Manager::start("m2").await);
    first.name_managers(&[&first, &second]);
    first.assign(vec![task("t1", 3)]);
    second.assign(vec![desired(task("t1", 3), TaskState::Shutdown)]);
    let worker = node.start(&[&first]);
    first.reported("t1", TaskState::Running).await;
    first.state.delays_drains.send_replace(true);
    first.assign(vec![desired(task("t1", 3), TaskState::Shutdown)]);
    wait_for(&first.state.drain_requests, "drain request", |tasks| (tasks == &["t1"]).then_some(())).await;
    drop(first);
    second.reported("t1", TaskState::Shutdown).await;
    assert_eq!(*second.state.drain_requests.borrow(), ["t1"]);
    worker.stop().await;
}

#[tokio::test]
async fn the_exit_of_a_process_is_reported_before_its_network_is_removed() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    node.kernel.delays_removals.send_replace(true);
    node.runtime.exit("t1", 3);
    let died = |reports: &BTreeMap<String, Vec<TaskStatus>>| {
        let last = reports.get("t1")?.last()?;
        let Some(RuntimeStatus::Container(container)) = &last.runtime_status else { return None };
        (last.state() == TaskState::Running && container.pid == 0).then_some(container.exit_code)
    };
    assert_eq!(wait_for(&manager.state.statuses, "death", died).await, 3);
    node.kernel.delays_removals.send_replace(false);
    manager.reported("t1", TaskState::Failed).await;
    worker.stop().await;
}

#[tokio::test]
async fn applied_updates_are_confirmed_on_request() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    assert!(manager.state.confirmed.borrow().is_empty());
    let leaving = Endpoint { ready: false, ..endpoint("t9", "n2", "192.0.2.2", 9) };
    manager.endpoints(vec![leaving]);
    let confirmed = |confirmed: &Vec<_>| {
        let networks: BTreeSet<_> =
            confirmed.iter().map(|c: &proto::network::Confirmed| c.network_id.clone()).collect();
        (networks == BTreeSet::from(["net1".to_owned()])).then_some(())
    };
    wait_for(&manager.state.confirmed, "confirmation", confirmed).await;
    let kernel_state = node.kernel.state();
    assert!(kernel_state.overlays().any(|overlay| overlay.peers.keys().any(|key| key.to_string() == "t9")));
    worker.stop().await;
}
