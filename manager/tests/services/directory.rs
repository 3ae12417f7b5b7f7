//! The directory over a session's stream.

use std::time::Duration;

use proto::model::TaskState;
use proto::network::directory_client::DirectoryClient;
use proto::network::network_update::Kind;
use proto::network::{ConfirmRequest, Confirmed, DrainRequest, Known, WatchRequest, WatchResponse};
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::{AssignmentsRequest, NodeDescription, SessionRequest};
use tonic::Code;

use crate::fixtures::{in_state, network, node, node_id, put, service, task, task_id};
use crate::swarm::{Swarm, soon};

#[tokio::test]
async fn a_node_receives_a_network_while_it_has_tasks_on_it() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    put(&swarm.store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(2, &web, 2, &[1])]).await;

    let mut dispatcher = DispatcherClient::new(swarm.worker(&node_id(1)));
    let request = SessionRequest { description: Some(NodeDescription::default()), ..Default::default() };
    let mut session = dispatcher.session(request).await.unwrap().into_inner();
    let session_id = session.message().await.unwrap().unwrap().session_id;
    let mut client = DirectoryClient::new(swarm.worker(&node_id(1)));
    let wrong =
        client.watch(WatchRequest { session_id: "x".into(), index: 0, known: vec![] }).await.unwrap_err();
    assert_eq!(wrong.code(), Code::NotFound);
    let mut updates =
        client.watch(WatchRequest { session_id, index: 0, known: vec![] }).await.unwrap().into_inner();
    // The first response tells a node that has restarted that it needs no network.
    assert_eq!(updates.message().await.unwrap().unwrap().updates, []);
    let mut next = async || {
        let mut response = soon("an update", updates.message()).await.unwrap().unwrap();
        assert_eq!(response.updates.len(), 1);
        response.updates.remove(0)
    };

    // The first update comes with the node's own task, although another task was on the network before.
    put(&swarm.store, [task(1, &web, 1, &[1])]).await;
    let first = next().await;
    let Some(Kind::Complete(all)) = first.kind else { panic!("the first update is complete") };
    assert_eq!((all.endpoints.len(), all.virtual_ips.len()), (2, 1));

    put(&swarm.store, [in_state(task(2, &web, 2, &[1]), TaskState::Running)]).await;
    let second = next().await;
    let Some(Kind::Difference(difference)) = second.kind else { panic!("then differences") };
    assert!(difference.set_endpoints[0].ready);
    assert!(second.index > first.index);

    put(&swarm.store, [in_state(task(1, &web, 1, &[1]), TaskState::Shutdown)]).await;
    assert!(matches!(next().await.kind, Some(Kind::Gone(_))));
    swarm.stop().await;
}

#[tokio::test]
async fn a_worker_receives_only_the_networks_of_its_own_tasks() {
    let swarm = Swarm::start().await;
    let own = service(1, &[1]);
    let foreign = service(2, &[2]);
    put(&swarm.store, [node(1), node(2)]).await;
    put(&swarm.store, [network(1), network(2)]).await;
    put(&swarm.store, [own.clone(), foreign.clone()]).await;
    put(&swarm.store, [task(1, &own, 1, &[1]), task(2, &own, 2, &[1]), task(3, &foreign, 2, &[2])]).await;

    let mut dispatcher = DispatcherClient::new(swarm.worker(&node_id(1)));
    let request = SessionRequest { description: Some(NodeDescription::default()), ..Default::default() };
    let mut session = dispatcher.session(request).await.unwrap().into_inner();
    let session_id = session.message().await.unwrap().unwrap().session_id;

    let mut directory = DirectoryClient::new(swarm.worker(&node_id(1)));
    let index = swarm.store.view().index();
    let request = WatchRequest { session_id: session_id.clone(), index, known: vec![] };
    let mut responses = directory.watch(request).await.unwrap().into_inner();
    let updates = soon("an update", responses.message()).await.unwrap().unwrap().updates;
    assert_eq!(Vec::from_iter(updates.iter().map(|update| &update.network_id)), ["network1"]);

    let Some(Kind::Complete(all)) = &updates[0].kind else { panic!("the first update is complete") };
    let mut endpoints = Vec::from_iter(all.endpoints.iter().map(|endpoint| &endpoint.task_id));
    endpoints.sort();
    assert_eq!(endpoints, ["task1", "task2"]);

    let mut assignments =
        dispatcher.assignments(AssignmentsRequest { session_id }).await.unwrap().into_inner();
    let assigned = soon("the assignments", assignments.message()).await.unwrap().unwrap().changes;
    assert_eq!(assigned.len(), 1);

    let received = format!("{assigned:?} {updates:?}");
    for hidden in ["net2", "network2", "svc2", "10.0.2."] {
        assert!(!received.contains(hidden), "{hidden} is in {received}");
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_task_may_stop_once_the_nodes_have_confirmed_the_update() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    put(&swarm.store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    let running = || in_state(task(1, &web, 1, &[1]), TaskState::Running);
    put(&swarm.store, [running()]).await;

    let mut dispatcher = DispatcherClient::new(swarm.worker(&node_id(1)));
    let request = SessionRequest { description: Some(NodeDescription::default()), ..Default::default() };
    let mut session = dispatcher.session(request).await.unwrap().into_inner();
    let session_id = session.message().await.unwrap().unwrap().session_id;
    let mut client = DirectoryClient::new(swarm.worker(&node_id(1)));
    let request = WatchRequest { session_id: session_id.clone(), ..Default::default() };
    let mut updates = client.watch(request).await.unwrap().into_inner();
    let mut next = async || soon("an update", updates.message()).await.unwrap().unwrap().updates.remove(0);
    assert!(!next().await.confirm, "no task is stopping");

    let mut leaving = running();
    leaving.desired = TaskState::Shutdown;
    put(&swarm.store, [leaving]).await;
    let update = next().await;
    assert!(update.confirm);

    let request =
        |session: &str| DrainRequest { session_id: session.into(), task_id: task_id(1).to_string() };
    assert_eq!(client.drain(request("x")).await.unwrap_err().code(), Code::NotFound);
    let mut draining = DirectoryClient::new(swarm.worker(&node_id(1)));
    let drained = async { draining.drain(request(&session_id)).await.unwrap() };
    let confirm = async {
        let confirmed = Confirmed { network_id: update.network_id.clone(), index: update.index };
        let request = |session: &str| ConfirmRequest {
            session_id: session.into(),
            confirmed: vec![confirmed.clone()],
            busy_task_ids: Vec::new(),
        };
        assert_eq!(client.confirm(request("x")).await.unwrap_err().code(), Code::NotFound);
        client.confirm(request(&session_id)).await.unwrap();
    };
    let start = tokio::time::Instant::now();
    tokio::join!(drained, confirm);
    assert!(start.elapsed().as_secs() < 4, "the call ended with the confirmation and not with the timeout");
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_is_never_sent_an_older_state() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(1, &web, 1, &[1])]).await;
    let mut dispatcher = DispatcherClient::new(swarm.worker(&node_id(1)));
    let request = SessionRequest { description: Some(NodeDescription::default()), ..Default::default() };
    let mut session = dispatcher.session(request).await.unwrap().into_inner();
    let session_id = session.message().await.unwrap().unwrap().session_id;
    // Another manager has sent the node changes that this one has not received yet.
    let index = swarm.store.view().index() + 1;
    let mut client = DirectoryClient::new(swarm.worker(&node_id(1)));
    let mut updates =
        client.watch(WatchRequest { session_id, index, known: vec![] }).await.unwrap().into_inner();
    let early = tokio::time::timeout(Duration::from_millis(300), updates.message()).await;
    assert!(early.is_err(), "{early:?}");
    put(&swarm.store, [task(2, &web, 1, &[1])]).await;
    let update = soon("an update", updates.message()).await.unwrap().unwrap().updates.remove(0);
    let Some(Kind::Complete(all)) = update.kind else { panic!("the first update is complete") };
    assert!(update.index >= index && all.endpoints.len() == 2, "{} {}", update.index, all.endpoints.len());
    swarm.stop().await;
}

/// A node that connects to another manager gets differences, unless that manager has started later.
#[tokio::test]
async fn a_node_that_changes_its_manager_is_sent_differences_if_possible() {
    let first = Swarm::start().await;
    let store = first.store.clone();
    let second = Swarm::start_on(store.clone(), "manager2").await;
    put(&store, [node(1), node(2)]).await;
    put(&store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&store, [web.clone()]).await;
    put(&store, [task(1, &web, 1, &[1]), task(2, &web, 2, &[1])]).await;

    let all = first_response(&first, vec![]).await;
    let Some(Kind::Complete(_)) = all.updates[0].kind else { panic!("{all:?}") };
    let moment = all.moment.unwrap();
    put(&store, [in_state(task(2, &web, 2, &[1]), TaskState::Running)]).await;
    let known = vec![Known { network_id: "network1".into(), moment: Some(moment) }];

    let response = first_response(&second, known.clone()).await;
    let Some(Kind::Difference(difference)) = &response.updates[0].kind else { panic!("{response:?}") };
    assert_eq!((difference.since, difference.set_endpoints.len()), (moment.index, 1));
    assert!(difference.set_endpoints[0].ready && difference.set_virtual_ips.is_empty());

    let third = Swarm::start_on(store.clone(), "manager3").await;
    let response = first_response(&third, known).await;
    let Some(Kind::Complete(all)) = &response.updates[0].kind else { panic!("{response:?}") };
    assert_eq!(all.endpoints.len(), 2);
    for swarm in [first, second, third] {
        swarm.stop().await;
    }
}

/// Returns the first response to a node in a new session with this manager.
async fn first_response(swarm: &Swarm, known: Vec<Known>) -> WatchResponse {
    let mut dispatcher = DispatcherClient::new(swarm.worker(&node_id(1)));
    let request = SessionRequest { description: Some(NodeDescription::default()), ..Default::default() };
    let mut session = dispatcher.session(request).await.unwrap().into_inner();
    let session_id = session.message().await.unwrap().unwrap().session_id;
    let index = known.iter().filter_map(|known| known.moment).map(|moment| moment.index).max();
    let request = WatchRequest { session_id, index: index.unwrap_or_default(), known };
    let mut client = DirectoryClient::new(swarm.worker(&node_id(1)));
    let mut updates = client.watch(request).await.unwrap().into_inner();
    soon("an update", updates.message()).await.unwrap().unwrap()
}
