//! A node's session, from its registration to its end.

use proto::model::{MACHINE_LABEL, NodeState, TaskState};
use proto::network::WatchRequest;
use proto::network::directory_client::DirectoryClient;
use proto::wire::assignments_message::Type;
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::update_task_status_request::TaskStatusUpdate;
use proto::wire::{
    self, AssignmentsRequest, HeartbeatRequest, HeartbeatResponse, SessionMessage, SessionRequest,
    UpdateTaskStatusRequest,
};
use tokio_stream::StreamExt as _;
use tonic::{Code, Status, Streaming};

use crate::fixtures::{in_state, network, node, node_id, put, remove, service, task, task_id};
use crate::swarm::{Client, Swarm, soon};

struct Node {
    client: DispatcherClient<Client>,
    messages: Streaming<SessionMessage>,
    first: SessionMessage,
}

async fn join(swarm: &Swarm, number: u8) -> Node {
    let mut client = DispatcherClient::new(swarm.worker(&node_id(number)));
    let mut messages = client.session(registration("host")).await.unwrap().into_inner();
    let first = soon("the first message", messages.message()).await.unwrap().unwrap();
    Node { client, messages, first }
}

fn registration(hostname: &str) -> SessionRequest {
    let description = wire::NodeDescription { hostname: hostname.into(), ..Default::default() };
    SessionRequest { description: Some(description), session_id: String::new() }
}

async fn ended<T>(messages: &mut Streaming<T>) -> Status {
    soon("the end of the stream", async {
        loop {
            match messages.message().await {
                Ok(Some(_)) => {}
                Ok(None) => panic!("a stream ends with a reason"),
                Err(status) => return status,
            }
        }
    })
    .await
}

#[tokio::test]
async fn a_session_makes_the_node_ready_and_lists_the_managers() {
    let swarm = Swarm::start().await;
    let mut down = node(1);
    down.status.state = NodeState::Down;
    put(&swarm.store, [down]).await;
    let group = swarm.store.membership();
    group.add(node_id(2), "192.0.2.2:2377".into()).await.unwrap();
    let mut joined = join(&swarm, 1).await;
    let view = swarm.store.view();
    let registered = view.node(&node_id(1)).unwrap();
    assert_eq!(registered.status.state, NodeState::Ready);
    // From where the connection came.
    assert_eq!(registered.status.addr, "192.0.2.77");
    assert_eq!(registered.hostname(), "host");
    let peers: Vec<_> =
        joined.first.managers.iter().map(|m| m.peer.as_ref().unwrap().addr.as_str()).collect();
    assert!(peers.contains(&"192.0.2.2:2377"), "{peers:?}");
    assert!(joined.first.root_ca.starts_with(b"-----BEGIN CERTIFICATE-----"));
    let cluster_port = swarm.store.view().cluster().unwrap().vxlan_port;
    assert_eq!(joined.first.node.as_ref().unwrap().vxlan_udp_port, u32::from(cluster_port));

    // Without it, a manager that has joined takes its demotion for an earlier one.
    let meta = joined.first.node.as_ref().unwrap().meta.unwrap();
    assert!(meta.version.unwrap().index >= registered.meta.version);

    // When another manager joins, every node gets the new list.
    group.add(node_id(3), "192.0.2.3:2377".into()).await.unwrap();
    let next = soon("news of the manager", joined.messages.message()).await.unwrap().unwrap();
    assert_eq!(next.managers.len(), peers.len() + 1);
    swarm.stop().await;
}

fn registration_of(machine: &str) -> SessionRequest {
    let labels = [(MACHINE_LABEL.to_owned(), machine.to_owned())].into();
    let engine = wire::EngineDescription { labels, ..Default::default() };
    let description = wire::NodeDescription { engine: Some(engine), ..Default::default() };
    SessionRequest { description: Some(description), session_id: String::new() }
}

#[tokio::test]
async fn a_copy_of_a_machine_is_turned_away_and_the_node_keeps_its_session() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut client = DispatcherClient::new(swarm.worker(&node_id(1)));
    let mut messages = client.session(registration_of("original")).await.unwrap().into_inner();
    let first = soon("the first message", messages.message()).await.unwrap().unwrap();
    let registered = || (**swarm.store.view().node(&node_id(1)).unwrap()).clone();
    // All clients of the test have one address, so the original gets another one.
    let mut elsewhere = registered();
    elsewhere.status.addr = "192.0.2.1".into();
    put(&swarm.store, [elsewhere]).await;

    let refused = client.session(registration_of("copy")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    // A registration with another manager is no answer: the question is asked again.
    let mut moved = registered();
    moved.status.set_registration(proto::model::Registration::Session {
        id: "elsewhere".into(),
        refused_machine: None,
    });
    put(&swarm.store, [moved]).await;
    let beat = HeartbeatRequest { session_id: first.session_id, leaving: false };
    for heartbeats in 0..2 {
        let refused = client.session(registration_of("copy")).await.unwrap_err();
        assert_eq!(refused.code(), Code::Unavailable, "after {heartbeats} heartbeats: {refused}");
        client.heartbeat(beat.clone()).await.unwrap();
    }
    let refused = client.session(registration_of("copy")).await.unwrap_err();
    assert_eq!(refused.code(), Code::AlreadyExists, "{refused}");
    assert!(refused.message().contains("on another machine, at 192.0.2.1"), "{refused}");
    client.heartbeat(beat).await.unwrap();

    // The disk of a broken machine can be used in another one.
    let mut down = registered();
    down.status.state = NodeState::Down;
    put(&swarm.store, [down]).await;
    client.session(registration_of("copy")).await.unwrap();
    ended(&mut messages).await;
    swarm.stop().await;
}

#[tokio::test]
async fn heartbeats_belong_to_a_session() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    let mut first = join(&swarm, 1).await;
    let beat = |session_id: &str| HeartbeatRequest { session_id: session_id.into(), leaving: false };
    let answer = first.client.heartbeat(beat(&first.first.session_id)).await.unwrap().into_inner();
    let period = std::time::Duration::try_from(answer.period.unwrap()).unwrap();
    let interval = crate::swarm::HEARTBEAT_PERIOD / 5;
    assert!((interval * 4 / 5..=interval).contains(&period), "{period:?}");

    let mut other = DispatcherClient::new(swarm.worker(&node_id(2)));
    let foreign = other.heartbeat(beat(&first.first.session_id)).await.unwrap_err();
    assert_eq!(foreign.code(), Code::NotFound);

    let mut second = join(&swarm, 1).await;
    assert_eq!(ended(&mut first.messages).await.code(), Code::Aborted);
    let old = second.client.heartbeat(beat(&first.first.session_id)).await.unwrap_err();
    assert_eq!(old.code(), Code::NotFound);
    second.client.heartbeat(beat(&second.first.session_id)).await.unwrap();
    swarm.stop().await;
}

impl Node {
    fn heartbeat(&self) -> HeartbeatRequest {
        HeartbeatRequest { session_id: self.first.session_id.clone(), leaving: false }
    }

    /// Sends the requests, and keeps the stream open.
    async fn stream(&self, requests: Vec<HeartbeatRequest>) -> Result<Streaming<HeartbeatResponse>, Status> {
        let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
        Ok(soon("the stream", self.client.clone().stream_heartbeats(requests)).await?.into_inner())
    }
}

#[tokio::test]
async fn a_session_has_one_heartbeat_stream_which_ends_with_it() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let joined = join(&swarm, 1).await;
    assert!(joined.first.can_stream_heartbeats);
    let mut answers = joined.stream(vec![joined.heartbeat(); 3]).await.unwrap();
    for _ in 0..3 {
        assert!(soon("an answer", answers.message()).await.unwrap().unwrap().period.is_some());
    }
    assert_eq!(joined.stream(vec![joined.heartbeat()]).await.unwrap_err().code(), Code::ResourceExhausted);

    let again = join(&swarm, 1).await;
    assert_eq!(ended(&mut answers).await.code(), Code::Unavailable);
    let mut answers = again.stream(vec![again.heartbeat()]).await.unwrap();
    soon("an answer", answers.message()).await.unwrap().unwrap();
    remove(&swarm.store, node_id(1)).await;
    assert_eq!(ended(&mut answers).await.code(), Code::Unavailable);
    swarm.stop().await;
}

#[tokio::test]
async fn a_heartbeat_stream_refuses_other_sessions_and_departures() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    let (first, second) = (join(&swarm, 1).await, join(&swarm, 2).await);
    assert_eq!(first.stream(vec![second.heartbeat()]).await.unwrap_err().code(), Code::NotFound);
    let empty = first.client.clone().stream_heartbeats(tokio_stream::empty()).await;
    assert_eq!(empty.unwrap_err().code(), Code::InvalidArgument);

    let leaving = HeartbeatRequest { leaving: true, ..second.heartbeat() };
    for (node, wrong) in [(&first, second.heartbeat()), (&second, leaving)] {
        let mut answers = node.stream(vec![node.heartbeat(), wrong]).await.unwrap();
        assert_eq!(ended(&mut answers).await.code(), Code::InvalidArgument);
    }
    swarm.stop().await;
}

#[tokio::test]
async fn a_session_ends_when_the_node_is_down_or_removed() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    let (mut first, mut second) = (join(&swarm, 1).await, join(&swarm, 2).await);
    let mut down = node(1);
    down.status.state = NodeState::Down;
    put(&swarm.store, [down]).await;
    assert_eq!(ended(&mut first.messages).await.code(), Code::Unavailable);
    remove(&swarm.store, node_id(2)).await;
    assert_eq!(ended(&mut second.messages).await.code(), Code::PermissionDenied);
    swarm.stop().await;
}

#[tokio::test]
async fn a_node_receives_assignments_and_reports_status() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    let mut joined = join(&swarm, 1).await;
    let session_id = joined.first.session_id.clone();
    let request = AssignmentsRequest { session_id: session_id.clone() };
    let mut assignments = joined.client.assignments(request).await.unwrap().into_inner();
    let complete = soon("the full set", assignments.message()).await.unwrap().unwrap();
    assert_eq!((complete.r#type(), complete.changes.len()), (Type::Complete, 0));

    put(&swarm.store, [task(1, &web, 1, &[1])]).await;
    let difference = soon("the difference", assignments.message()).await.unwrap().unwrap();
    assert_eq!((difference.r#type(), difference.changes.len()), (Type::Incremental, 1));
    assert_eq!(difference.applies_to, complete.results_in);

    let status = wire::TaskStatus { state: wire::TaskState::Running.into(), ..Default::default() };
    let update = TaskStatusUpdate { task_id: "task1".into(), status: Some(status) };
    let report = UpdateTaskStatusRequest { session_id, updates: vec![update] };
    joined.client.update_task_status(report).await.unwrap();
    assert_eq!(swarm.store.view().task(&task_id(1)).unwrap().status.state, TaskState::Running);

    // The streams of a session end with it.
    drop(joined.messages);
    assert_eq!(ended(&mut assignments).await.code(), Code::Unavailable);
    swarm.stop().await;
}

#[tokio::test]
async fn a_report_about_anothers_task_changes_nothing() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    let web = service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(1, &web, 1, &[]), task(2, &web, 2, &[])]).await;
    let mut joined = join(&swarm, 1).await;
    let running = |id: &str| TaskStatusUpdate {
        task_id: id.into(),
        status: Some(wire::TaskStatus { state: wire::TaskState::Running.into(), ..Default::default() }),
    };
    let session_id = joined.first.session_id.clone();
    let report = UpdateTaskStatusRequest { session_id, updates: vec![running("task1"), running("task2")] };
    assert_eq!(joined.client.update_task_status(report).await.unwrap_err().code(), Code::PermissionDenied);
    let view = swarm.store.view();
    assert!(view.tasks().iter().all(|task| task.status.state == TaskState::Assigned));
    swarm.stop().await;
}

#[tokio::test]
async fn sessions_end_with_an_error_when_the_manager_stops() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let web = service(1, &[]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[]), TaskState::Running)]).await;
    let mut joined = join(&swarm, 1).await;
    let ending = tokio::join!(swarm.stop(), ended(&mut joined.messages)).1;
    assert_eq!(ending.code(), Code::Aborted);
}

#[tokio::test]
async fn an_incomplete_registration_names_the_field() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut client = DispatcherClient::new(swarm.worker(&node_id(1)));
    let refused = client.session(SessionRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::InvalidArgument, "description is missing"));
    swarm.stop().await;
}

#[tokio::test]
async fn a_new_stream_replaces_the_earlier_one_of_the_node() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut joined = join(&swarm, 1).await;
    let session_id = joined.first.session_id.clone();
    let assignments = || AssignmentsRequest { session_id: session_id.clone() };
    let mut first = joined.client.assignments(assignments()).await.unwrap().into_inner();
    let mut second = joined.client.assignments(assignments()).await.unwrap().into_inner();
    assert_eq!(ended(&mut first).await.code(), Code::Aborted);
    let mut directory = DirectoryClient::new(swarm.worker(&node_id(1)));
    let watch = || WatchRequest { session_id: session_id.clone(), index: 0, known: vec![] };
    let mut older = directory.watch(watch()).await.unwrap().into_inner();
    let _newer = directory.watch(watch()).await.unwrap().into_inner();
    assert_eq!(ended(&mut older).await.code(), Code::Aborted);

    // The newer stream stays open after the end of the older one.
    soon("the complete set", second.message()).await.unwrap().unwrap();
    put(&swarm.store, [network(1)]).await;
    let web = service(1, &[1]);
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [task(1, &web, 1, &[1])]).await;
    let news = soon("the task", second.message()).await.unwrap().unwrap();
    assert_eq!(news.changes.len(), 1);
    swarm.stop().await;
}
