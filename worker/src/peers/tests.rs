//! Direct streams between nodes on the loopback device, with real certificates. Stories cover the relay.

use std::net::SocketAddr;
use std::time::SystemTime;

use identity::listener::NodeConnections;
use identity::peer_port::PeerPort;
use identity::server::serve_nodes;
use identity::{Credentials, NodeIdentity, RootCa, Subject};
use proto::model::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::*;

const BOUND: Duration = Duration::from_secs(30);

struct Node {
    peers: Peers,
    endpoint: PeerEndpoint,
    addr: SocketAddr,
    tasks: JoinSet<()>,
    /// Bound but not listening, so that no other test gets the port.
    _reservation: TcpSocket,
}

impl Node {
    fn start(ca: &RootCa, id: &str) -> Self {
        Self::with(issue(ca, id, Role::Worker, "cluster"), ca)
    }

    fn with(identity: NodeIdentity, trusted: &RootCa) -> Self {
        let reservation = TcpSocket::new_v4().unwrap();
        reservation.set_reuseaddr(true).unwrap();
        reservation.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let addr = reservation.local_addr().unwrap();

        let id = identity.subject().node.clone();
        let credentials = Credentials::new(identity, trusted.certificate().clone()).unwrap();
        let endpoint = PeerEndpoint { credentials, port: PeerPort::default(), listen_addr: addr };
        let peers = Peers::new(id, Some(endpoint.clone()));

        let mut tasks = JoinSet::new();
        tasks.spawn(peers.clone().listen().map(drop));
        Self { peers, endpoint, addr, tasks, _reservation: reservation }
    }

    /// The grant with which another node reaches this one.
    fn reachable(&self) -> Grant {
        Grant { addresses: vec![self.addr.to_string()], ..self.behind_nat() }
    }

    fn behind_nat(&self) -> Grant {
        Grant { id: "grant".into(), peer_id: self.peers.own.to_string(), ..Grant::default() }
    }

    async fn wait_in_background(&mut self, grant: Grant) {
        let peers = self.peers.clone();
        self.tasks.spawn(async move { drop(peers.connect_directly(&grant).await) });
        self.until_connecting(Result::is_ok).await;
    }

    async fn until_connecting(&self, outcome: fn(&io::Result<TcpStream>) -> bool) {
        let polling = async {
            while !outcome(&TcpStream::connect(self.addr).await) {
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(BOUND, polling).await.expect("the port has not changed");
    }
}

fn new_ca() -> RootCa {
    RootCa::generate(SystemTime::now()).unwrap()
}

fn issue(ca: &RootCa, id: &str, role: Role, cluster: &str) -> NodeIdentity {
    let subject = Subject { node: id.into(), role, cluster: cluster.into() };
    ca.issue(&subject, Duration::from_secs(3600), SystemTime::now()).unwrap()
}

/// Each node sends its id, and must read its peer's.
async fn exchange(ends: [(&Node, Grant); 2]) {
    let ends = ends.map(|(node, grant)| async move {
        let mut stream = node.peers.connect(&grant).await.unwrap();
        stream.write_all(node.peers.own.as_str().as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();

        let mut received = String::new();
        stream.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, grant.peer_id);
    });
    timeout(BOUND, futures_util::future::join_all(ends)).await.unwrap();
}

#[tokio::test]
async fn either_direction_will_do_and_the_ports_close_afterwards() {
    let ca = new_ca();
    let [a, b] = ["a", "b"].map(|id| Node::start(&ca, id));

    exchange([(&a, b.reachable()), (&b, a.behind_nat())]).await;
    exchange([(&a, b.behind_nat()), (&b, a.reachable())]).await;
    exchange([(&a, b.reachable()), (&b, a.reachable())]).await;

    a.until_connecting(Result::is_err).await;
    b.until_connecting(Result::is_err).await;
}

#[tokio::test]
async fn a_node_whose_port_is_taken_still_dials() {
    let ca = new_ca();
    let [a, b] = ["a", "b"].map(|id| Node::start(&ca, id));
    let _other_program = TcpListener::bind(b.addr).await.unwrap();

    exchange([(&a, b.reachable()), (&b, a.reachable())]).await;
}

#[tokio::test]
async fn only_the_granted_node_gets_a_stream() {
    let ca = new_ca();
    let [granted, other, mut server] = ["a", "b", "z"].map(|id| Node::start(&ca, id));
    let of_other_cluster = Node::with(issue(&ca, "a", Role::Worker, "other"), &ca);
    let of_other_root = Node::with(issue(&new_ca(), "a", Role::Worker, "cluster"), &ca);
    server.wait_in_background(granted.behind_nat()).await;
    server.wait_in_background(Grant { id: "second".into(), ..other.behind_nat() }).await;

    for (case, caller, grant) in [
        ("another node's grant", &other, server.reachable()),
        ("another cluster", &of_other_cluster, server.reachable()),
        ("another root", &of_other_root, server.reachable()),
        ("an unknown grant", &granted, Grant { id: "unknown".into(), ..server.reachable() }),
        ("another node at the address", &granted, other.reachable()),
    ] {
        assert!(caller.endpoint.dial_once(server.addr, &grant, Side::Chooser).await.is_err(), "{case}");
    }
    timeout(BOUND, granted.peers.connect_directly(&server.reachable())).await.unwrap();
}

#[tokio::test]
async fn nodes_connect_while_the_root_is_rotated() {
    let old = new_ca();
    let next = new_ca();
    let cross_signed = old.cross_sign(next.certificate()).unwrap();
    let next = next.with_intermediate(cross_signed);
    let renewed = Node::with(issue(&next, "renewed", Role::Worker, "cluster"), &old);

    for other in [Node::start(&old, "late"), Node::start(&next, "switched")] {
        exchange([(&renewed, other.reachable()), (&other, renewed.behind_nat())]).await;
        exchange([(&renewed, other.behind_nat()), (&other, renewed.reachable())]).await;
    }
}

#[tokio::test]
async fn the_port_follows_a_promotion_and_a_demotion() {
    let ca = new_ca();
    let [a, mut b] = ["a", "b"].map(|id| Node::start(&ca, id));
    b.wait_in_background(Grant { id: "lasting".into(), ..a.behind_nat() }).await;
    let PeerEndpoint { credentials, port, .. } = b.endpoint.clone();
    let renew =
        |role| credentials.replace(issue(&ca, "b", role, "cluster"), ca.certificate().clone()).unwrap();

    renew(Role::Manager);
    port.vacated(&credentials).await;
    let listener = TcpListener::bind(b.addr).await.unwrap();
    let never = CancellationToken::new();
    let manager = serve_nodes(
        listener,
        credentials.clone(),
        NodeConnections::default(),
        port,
        Routes::default(),
        never,
    );
    tokio::select! {
        ended = manager => panic!("the manager has ended: {ended:?}"),
        () = exchange([(&a, b.reachable()), (&b, a.behind_nat())]) => {}
    }

    renew(Role::Worker);
    exchange([(&a, b.reachable()), (&b, a.behind_nat())]).await;
}
