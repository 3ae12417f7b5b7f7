//! Runs the notifier on the real list. Time is simulated, and the messages stay in the outbox.

use std::net::TcpListener;
use std::sync::Arc;

use proto::model::{Mode, NodeState, Service, Slot, Task, TaskState};
use proto::notify::AddRequest;
use raft_store::Term;
use tokio::time::sleep;

use super::*;
use crate::features::monitoring::notify::message::Message;
use crate::features::monitoring::notify::service::new_target;
use crate::fixtures::{in_state, node, put, service, store, task};

const SECOND: Duration = Duration::from_secs(1);

fn single_replica(number: u8) -> Service {
    let mut service = service(number, &[]);
    Arc::make_mut(&mut service.spec).mode = Mode::Replicated { replicas: 1 };
    service
}

fn running(number: u8, service: &Service) -> Task {
    Task { slot: Slot(1), ..in_state(task(number, service, 1, &[]), TaskState::Running) }
}

async fn set_node_state(store: &Store, state: NodeState) {
    let mut node = node(1);
    node.status.state = state;
    put(store, [node]).await;
}

/// The services fail and recover one by one, over several readings of the list.
async fn lose_and_regain_node(store: &Store, services: &[Service]) {
    set_node_state(store, NodeState::Disconnected).await;
    sleep(20 * SECOND).await;

    set_node_state(store, NodeState::Down).await;
    for (number, service) in (1..).zip(services) {
        let lost = Task { desired: TaskState::Shutdown, ..running(number, service) };
        let mut successor = Task { node: None, ..running(100 + number, service) };
        successor.status.err = "no suitable node".into();
        put(store, [lost, in_state(successor, TaskState::Pending)]).await;
        sleep(SECOND / 4).await;
    }
    sleep(600 * SECOND).await;

    set_node_state(store, NodeState::Ready).await;
    for (number, service) in (101..).zip(services) {
        put(store, [running(number, service)]).await;
        sleep(SECOND / 4).await;
    }
    sleep(600 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_with_the_tasks_of_a_hundred_services_is_one_message() {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let silent_receiver = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent_receiver.local_addr().unwrap());
    let target = new_target(AddRequest { name: "ops".into(), url, ..AddRequest::default() }).unwrap();

    let store = store().await;
    let services = Vec::from_iter((1..=100).map(single_replica));
    put(&store, [target.clone()]).await;
    put(&store, [node(1)]).await;
    put(&store, services.clone()).await;
    put(&store, (1..).zip(&services).map(|(number, service)| running(number, service))).await;

    let context = LeaderContext {
        store: store.clone(),
        term: Term(1),
        clock: store.clock(),
        term_ended: CancellationToken::new(),
    };
    tokio::select! {
        () = run(context, Problems::new(store.clone(), Arc::default())) => panic!("the notifier has ended"),
        () = lose_and_regain_node(&store, &services) => {}
    }

    let view = store.view();
    let outbox = &view.notify_targets().get(&target.id).unwrap().delivery.outbox;
    let titles = outbox.iter().map(|notification| Message { target: "ops", notification }.title());
    assert_eq!(
        Vec::from_iter(titles),
        ["[ops] node host1: down, and 100 more", "[ops] Resolved: node host1: down, and 100 more"]
    );
}
