//! The one stream of requests to a node, and tunnels through one manager or two. The test is the node.

use std::time::Duration;

use futures_util::future::join_all;
use prost::Message as _;
use proto::account::{Grant, Role};
use proto::frames;
use proto::model::{NodeState, TaskState};
use proto::network::TraceRequest;
use proto::network::diagnosis_client::DiagnosisClient;
use proto::peer::Hello;
use proto::peer::peers_client::PeersClient;
use proto::requests::node_request::Kind;
use proto::requests::node_requests_client::NodeRequestsClient;
use proto::requests::{Chunk, InternalTunnel, NodeRequest, Purpose, WatchRequest};
use proto::tunnel::{MAX_CHUNK_BYTES, Tunnel};
use proto::upgrade::UploadRequest;
use proto::upgrade::upgrades_client::UpgradesClient;
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::logs_client::LogsClient;
use proto::wire::{
    HeartbeatRequest, LogSelector, NodeDescription, SessionMessage, SessionRequest, SubscribeLogsRequest,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::fixtures::{in_state, manager, network, node, node_id, put, service, store, task};
use crate::roles::{spec, with_grant};
use crate::swarm::{Client, Swarm, soon};

/// All its calls share one connection.
struct Node {
    client: Client,
    requests: Streaming<NodeRequest>,
    session_id: String,
    _session: Streaming<SessionMessage>,
}

impl Node {
    async fn join(swarm: &Swarm, number: u8) -> Self {
        let client = swarm.worker(&node_id(number));
        let description = NodeDescription { hostname: format!("host{number}"), ..Default::default() };
        let request = SessionRequest { description: Some(description), ..Default::default() };
        let mut session = DispatcherClient::new(client.clone()).session(request).await.unwrap().into_inner();
        let session_id = session.message().await.unwrap().unwrap().session_id;
        let request = WatchRequest { session_id: session_id.clone() };
        let requests = NodeRequestsClient::new(client.clone()).watch(request).await.unwrap().into_inner();
        Self { client, requests, session_id, _session: session }
    }

    async fn next(&mut self) -> Kind {
        soon("a request", self.requests.message()).await.unwrap().unwrap().kind.unwrap()
    }

    async fn next_tunnel(&mut self) -> String {
        match self.next().await {
            Kind::Tunnel(id) | Kind::Internal(InternalTunnel { id, .. }) => id,
            _ => panic!("the request is not for a tunnel"),
        }
    }

    /// A manager that has waited too long for the node gives the tunnel up, and asks for another one.
    async fn accept_next(&mut self) -> Tunnel {
        loop {
            let id = self.next_tunnel().await;
            match accept(self.client.clone(), &id).await {
                Err(status) if status.code() == Code::NotFound => {}
                accepted => return accepted.unwrap(),
            }
        }
    }
}

async fn accept(client: Client, id: &str) -> Result<Tunnel, Status> {
    let mut client = NodeRequestsClient::new(client);
    Tunnel::open(id, |chunks| client.accept(chunks)).await
}

async fn open(swarm: &Swarm, node: &str) -> Result<Tunnel, Status> {
    let mut client = NodeRequestsClient::new(swarm.local());
    soon("a tunnel", Tunnel::open(node, |chunks| client.open(chunks))).await
}

/// The operator's end and that of node 1.
async fn both_ends(swarm: &Swarm, node: &mut Node) -> (Tunnel, Tunnel) {
    let (operator, accepted) = tokio::join!(Box::pin(open(swarm, "node1")), Box::pin(node.accept_next()));
    (operator.unwrap(), accepted)
}

/// Node 1 joins the last one, if at all.
async fn three_managers() -> [Swarm; 3] {
    let store = store().await;
    let mut relay = manager(10, "127.0.0.1:1");
    relay.id = "relay".into();
    put(&store, [node(1), node(2), relay]).await;
    let mut swarms = Vec::new();
    for number in 11..=13 {
        let swarm = Swarm::start_on(store.clone(), node_id(number).as_str()).await;
        store.membership().add(node_id(number), swarm.addr.to_string()).await.unwrap();
        swarms.push(swarm);
    }
    swarms.try_into().ok().unwrap()
}

async fn read_all(tunnel: &mut Tunnel) -> std::io::Result<Vec<u8>> {
    let mut data = Vec::new();
    soon("the end of a direction", tunnel.read_to_end(&mut data)).await.map(|_| data)
}

async fn send_all(tunnel: &mut Tunnel, data: &[u8]) {
    tunnel.write_all(data).await.unwrap();
    tunnel.shutdown().await.unwrap();
}

/// Writes until the tunnel takes no more.
async fn fill(tunnel: &mut Tunnel) {
    let (data, mut bytes) = (vec![0; MAX_CHUNK_BYTES], 0);
    while let Ok(written) = tokio::time::timeout(Duration::from_millis(300), tunnel.write(&data)).await {
        bytes += written.unwrap();
        assert!(bytes < 16 << 20, "the writer is not held up");
    }
}

#[tokio::test]
async fn each_direction_ends_by_itself_and_loses_nothing() {
    let swarms = three_managers().await;
    let mut node = Node::join(&swarms[2], 1).await;
    let data = Vec::from_iter((0..=250).cycle().take(6 << 20));
    for swarm in [&swarms[2], &swarms[0]] {
        // The connection outlives its tunnels. If it were closed with the last one, TCP could discard data under way.
        let mut client = NodeRequestsClient::new(swarm.local());
        for is_node_first in [false, true] {
            let opening = soon("a tunnel", Tunnel::open("node1", |chunks| client.open(chunks)));
            let (operator, accepted) = tokio::join!(Box::pin(opening), Box::pin(node.accept_next()));
            let operator = operator.unwrap();
            let (mut first, mut second) =
                if is_node_first { (accepted, operator) } else { (operator, accepted) };
            let ((), received) = tokio::join!(send_all(&mut first, &data), read_all(&mut second));
            assert!(received.unwrap() == data);
            // The second end is dropped while its data are still under way.
            let answering = async {
                send_all(&mut second, &data).await;
                drop(second);
            };
            let ((), received) = tokio::join!(answering, read_all(&mut first));
            assert!(received.unwrap() == data);
        }
    }
    join_all(swarms.map(Swarm::stop)).await;
}

#[tokio::test]
async fn a_break_at_one_end_reaches_the_other() {
    let swarms = three_managers().await;
    let mut node = Node::join(&swarms[2], 1).await;
    for swarm in [&swarms[2], &swarms[0]] {
        let (mut operator, _) = both_ends(swarm, &mut node).await;
        assert_eq!(
            read_all(&mut operator).await.unwrap_err().to_string(),
            "the connection to node host1 has broken"
        );
        let (_, mut accepted) = both_ends(swarm, &mut node).await;
        assert!(read_all(&mut accepted).await.is_err());

        // A silent node that has read the end learns of the break only by the end of its call.
        let (chunks, outgoing) = mpsc::channel(1);
        let accepting = async {
            chunks.send(Chunk { target: node.next_tunnel().await, ..Chunk::default() }).await.unwrap();
            NodeRequestsClient::new(node.client.clone()).accept(ReceiverStream::new(outgoing)).await
        };
        let (operator, incoming) = tokio::join!(Box::pin(open(swarm, "node1")), Box::pin(accepting));
        let (mut operator, mut incoming) = (operator.unwrap(), incoming.unwrap().into_inner());
        operator.shutdown().await.unwrap();
        assert!(soon("the end", incoming.message()).await.unwrap().unwrap().end);
        assert!(!chunks.is_closed());
        drop(operator);
        soon("the end of the call", chunks.closed()).await;
    }
    let (mut operator, accepted) = both_ends(&swarms[0], &mut node).await;
    let ending = async move {
        assert!(read_all(&mut operator).await.is_err());
        drop(accepted);
    };
    tokio::join!(join_all(swarms.map(Swarm::stop)), ending);
}

#[tokio::test]
async fn stalled_tunnels_hold_up_only_their_writers() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut node = Node::join(&swarm, 1).await;
    let mut stalled = Vec::new();
    for _ in 0..4 {
        stalled.push(both_ends(&swarm, &mut node).await);
    }
    join_all(stalled.iter_mut().map(|(_, accepted)| fill(accepted))).await;
    let heartbeat = HeartbeatRequest { session_id: node.session_id.clone(), leaving: false };
    soon("the answer to a heartbeat", DispatcherClient::new(node.client.clone()).heartbeat(heartbeat))
        .await
        .unwrap();
    let (mut operator, mut accepted) = both_ends(&swarm, &mut node).await;
    send_all(&mut accepted, b"free").await;
    assert_eq!(read_all(&mut operator).await.unwrap(), b"free");
    drop((stalled, operator, accepted));
    swarm.stop().await;
}

#[tokio::test]
async fn only_the_node_that_was_asked_accepts_and_only_once() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1), node(2)]).await;
    let mut node = Node::join(&swarm, 1).await;
    let accepting = async {
        let id = node.next_tunnel().await;
        assert_eq!(accept(swarm.worker(&node_id(2)), &id).await.err().unwrap().code(), Code::NotFound);
        let accepted = accept(node.client.clone(), &id).await.unwrap();
        assert_eq!(accept(node.client.clone(), &id).await.err().unwrap().code(), Code::NotFound);
        accepted
    };
    let (operator, accepted) = tokio::join!(Box::pin(open(&swarm, "node1")), Box::pin(accepting));
    drop((operator.unwrap(), accepted));
    swarm.stop().await;
}

#[tokio::test]
async fn tunnels_and_chunks_are_limited() {
    let swarms = three_managers().await;
    let mut node = Node::join(&swarms[2], 1).await;
    let first = Chunk { target: "node1".into(), ..Chunk::default() };
    let large = Chunk { data: vec![0; MAX_CHUNK_BYTES + 100].into(), end: true, ..Chunk::default() };
    let mut client = NodeRequestsClient::new(swarms[2].local());
    let refused = client.open(tokio_stream::iter([Chunk { end: true, ..first.clone() }])).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    let (operator, mut accepted) =
        tokio::join!(client.open(tokio_stream::iter([first, large])), Box::pin(node.accept_next()));
    assert!(read_all(&mut accepted).await.is_err());
    drop(accepted);
    assert!(operator.unwrap().into_inner().message().await.is_err());

    let mut open_ones = Vec::new();
    for _ in 0..128 {
        open_ones.push(both_ends(&swarms[0], &mut node).await);
    }
    for swarm in [&swarms[2], &swarms[0]] {
        let refused = open(swarm, "node1").await.err().unwrap();
        assert_eq!(refused.message(), "node host1 has 128 tunnels open: end one of them");
    }
    let (mut operator, _) = open_ones.pop().unwrap();
    assert!(read_all(&mut operator).await.is_err());
    open_ones.push(both_ends(&swarms[0], &mut node).await);
    drop((open_ones, operator));
    join_all(swarms.map(Swarm::stop)).await;
}

#[tokio::test]
async fn a_tunnel_waits_for_a_node_that_changes_its_manager() {
    let swarms = three_managers().await;
    let mut leaving = Node::join(&swarms[0], 1).await;
    let moving = async {
        leaving.next_tunnel().await;
        drop(leaving);
        let mut node = Node::join(&swarms[2], 1).await;
        (node.accept_next().await, node)
    };
    let (operator, moved) = tokio::join!(Box::pin(open(&swarms[0], "node1")), Box::pin(moving));
    drop((operator.unwrap(), moved));
    join_all(swarms.map(Swarm::stop)).await;
}

#[tokio::test]
async fn the_error_names_the_node_and_its_state() {
    let swarms = three_managers().await;
    let (mut down, mut old) = (node(1), node(2));
    down.status.state = NodeState::Down;
    old.description.as_mut().unwrap().engine.version = "0.1.0".into();
    put(&swarms[0].store, [down, old]).await;
    for (node, code, message) in [
        ("node1", Code::Unavailable, "cannot reach node host1: it is down; start it"),
        (
            "node2",
            Code::Unimplemented,
            "cannot reach node host2: it runs swarmd 0.1.0, which does not support requests through managers: \
             upgrade it",
        ),
        ("node3", Code::NotFound, "node \"node3\" was not found"),
    ] {
        let refused = open(&swarms[0], node).await.err().unwrap();
        assert_eq!((refused.code(), refused.message()), (code, message));
    }
    join_all(swarms.map(Swarm::stop)).await;
}

#[tokio::test]
async fn the_stream_also_carries_subscriptions_and_questions() {
    let swarm = Swarm::start().await;
    let web = service(1, &[1]);
    put(&swarm.store, [node(1)]).await;
    put(&swarm.store, [network(1)]).await;
    put(&swarm.store, [web.clone()]).await;
    put(&swarm.store, [in_state(task(1, &web, 1, &[1]), TaskState::Running)]).await;
    let mut node = Node::join(&swarm, 1).await;
    let selector = Some(LogSelector { service_ids: vec!["service1".into()], ..Default::default() });
    let lines =
        LogsClient::new(swarm.local()).subscribe_logs(SubscribeLogsRequest { selector, options: None }).await;
    assert!(matches!(node.next().await, Kind::Logs(subscription) if !subscription.close));
    let mut diagnosis = DiagnosisClient::new(swarm.local());
    tokio::select! {
        traced = diagnosis.trace(TraceRequest { source: "svc1".into(), destination: "192.0.2.80".into() }) => panic!("{traced:?}"),
        request = node.next() => assert!(matches!(request, Kind::Question(question) if question.task_id == "task1")),
    }
    drop(lines);
    swarm.stop().await;
}

#[tokio::test]
async fn an_operators_tunnel_carries_one_exec_request_for_a_task_of_its_stack() {
    let swarm = Swarm::start().await;
    put(&swarm.store, [node(1)]).await;
    let mut requests = Vec::new();
    for (number, stack) in [(1, "shop"), (2, "bank")] {
        let service = proto::model::Service { spec: spec(stack, |_| {}).into(), ..service(number, &[]) };
        let task = task(number, &service, 1, &[]);
        requests.push(format!("POST /containers/{}/exec HTTP/1.1\r\n\r\n", task.id));
        put(&swarm.store, [service]).await;
        put(&swarm.store, [task]).await;
    }

    let mut node = Node::join(&swarm, 1).await;
    let grant =
        Grant { role: Role::Operator.into(), stack: "shop".into(), may_exec: true, ..Grant::default() };
    let mut client = NodeRequestsClient::new(with_grant(&swarm, grant).await);
    let mut begin = async |request: &str| {
        let opening = soon("a tunnel", Tunnel::open("node1", |chunks| client.open(chunks)));
        let (operator, accepted) = tokio::join!(Box::pin(opening), Box::pin(node.accept_next()));
        let mut operator = operator.unwrap();
        operator.write_all(request.as_bytes()).await.unwrap();
        (operator, accepted)
    };

    let (mut operator, _accepted) = begin(&requests[1]).await;
    let answer = String::from_utf8(read_all(&mut operator).await.unwrap()).unwrap();
    assert!(answer.contains("403") && answer.contains("outside of stack shop"), "{answer}");

    let (mut operator, mut accepted) = begin(&requests[0]).await;
    send_all(&mut operator, requests[1].as_bytes()).await;
    accepted.write_all(b"HTTP/1.1 201 Created\r\n\r\n").await.unwrap();
    let received = String::from_utf8(read_all(&mut accepted).await.unwrap()).unwrap();
    assert_eq!(received.matches("POST").count(), 1, "{received}");
}

#[tokio::test]
async fn the_commands_of_an_upgrade_reach_a_node_only_through_the_managers() {
    let swarms = three_managers().await;
    let swarm = &swarms[0];
    let mut node = Node::join(&swarms[2], 1).await;
    let admin = with_grant(swarm, Grant { role: Role::Admin.into(), ..Grant::default() }).await;
    let upload = UploadRequest { node_id: "node1".into(), piece: None };

    for client in [swarm.local(), admin.clone(), swarm.worker(&node_id(2))] {
        let first =
            Chunk { target: "node1".into(), purpose: Some(Purpose::Upgrade.into()), ..Chunk::default() };
        let mut request = tonic::Request::new(tokio_stream::iter([first]));
        request.metadata_mut().insert("swarm-tunnel-relayed", "1".parse().unwrap());

        let refusal = NodeRequestsClient::new(client).open(request).await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied);
    }
    for client in [swarm.worker(&node_id(2)), swarm.manager(&"relay".into())] {
        let refusal = UpgradesClient::new(client).upload(upload.clone()).await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied);
    }

    let answering = async {
        let mut answered = Vec::new();
        while let Kind::Internal(InternalTunnel { id, .. }) = node.next().await {
            if let Ok(mut tunnel) = accept(node.client.clone(), &id).await
                && read_all(&mut tunnel).await.is_ok()
            {
                // The length of an empty reply.
                send_all(&mut tunnel, &[0]).await;
                answered.push(tunnel);
            }
        }
    };
    let mut admin = UpgradesClient::new(admin);
    tokio::select! {
        uploaded = admin.upload(upload) => drop(uploaded.unwrap()),
        () = Box::pin(answering) => panic!("the request is not for an upgrade"),
    }
}

#[tokio::test]
async fn nothing_is_relayed_without_a_grant() {
    let swarms = three_managers().await;
    let swarm = &swarms[0];
    let admin = with_grant(swarm, Grant { role: Role::Admin.into(), ..Grant::default() }).await;
    let unsigned = proto::peer::Grant { id: "any".into(), peer_id: "node1".into(), ..Default::default() };

    for client in [swarm.worker(&node_id(2)), admin] {
        let first = Chunk { data: unsigned.encode_to_vec().into(), ..Chunk::default() };
        let refusal = PeersClient::new(client).relay(tokio_stream::iter([first])).await.unwrap_err();
        assert_eq!(refusal.code(), Code::PermissionDenied);
    }
}

#[tokio::test]
async fn a_granted_stream_crosses_two_managers_and_names_its_caller() {
    let swarms = three_managers().await;
    let mut peer = Node::join(&swarms[2], 1).await;
    let (grant, _) = manager::grant_pair(&swarms[0].store.view(), &node(2), &node(1));

    let mut client = PeersClient::new(swarms[0].worker(&node_id(2)));
    let first = Chunk { data: grant.encode_to_vec().into(), ..Chunk::default() };
    let opening = Tunnel::open_with(first, |chunks| client.relay(chunks));
    let (caller, mut callee) = tokio::join!(Box::pin(opening), Box::pin(peer.accept_next()));
    let mut caller = caller.unwrap();

    let hello = Hello { grant_id: grant.id, caller_id: "node2".into() };
    assert_eq!(frames::read::<Hello>(&mut callee, 512).await.unwrap(), Some(hello));

    let data = vec![7; 6 << 20];
    let ((), received) = tokio::join!(send_all(&mut caller, &data), read_all(&mut callee));
    assert!(received.unwrap() == data);
    send_all(&mut callee, b"done").await;
    assert_eq!(read_all(&mut caller).await.unwrap(), b"done");
}
