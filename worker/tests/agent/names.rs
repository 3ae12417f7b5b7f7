//! Name resolution in tasks, and how soon it follows changes of the directory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use engine::Owner;
use engine::network::{CacheWriter, Membership, NetworkConfig, Networks, Underlay};
use hickory_proto::op::{Message, ResponseCode};
use netdriver::SandboxKey;
use proto::network::network_update::Kind;
use proto::network::{
    Endpoint, NetworkDifference, NetworkDirectory, NetworkUpdate, VirtualIp, WatchResponse,
};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::dns::{Found, ask, ask_on, ask_tcp, question};
use super::kernel::FakeKernel;
use super::node::{self, task};
use super::wait::wait_for;

/// A node with one task that has not received a directory yet.
pub struct Names {
    pub kernel: Arc<FakeKernel>,
    pub networks: Networks,
    _running: JoinSet<()>,
}

impl Names {
    pub fn new() -> Self {
        let kernel = FakeKernel::new();
        let underlay = Underlay::parse("192.0.2.1 4789");
        let (networks, run) = Networks::new(kernel.clone(), Owner::SwarmTask, CancellationToken::new());
        networks.join(Membership { node: "n1".into(), underlay, cache: CacheWriter::disabled() });
        let mut running = JoinSet::new();
        running.spawn(run);
        Self { kernel, networks, _running: running }
    }

    pub async fn send_update(&self, index: u64, kind: Kind) {
        let kind = Some(kind);
        let update = NetworkUpdate { network_id: "net1".into(), index, kind, ..Default::default() };
        self.networks.update(WatchResponse { updates: vec![update], moment: None }).await.unwrap();
    }

    /// The address of the task's name server.
    pub async fn resolver(&self, task: &str) -> SocketAddr {
        let key = SandboxKey::new(task);
        wait_for(&self.kernel.resolvers, "resolver", |resolvers| resolvers.get(&key).copied()).await
    }

    /// A node with one attached task that has received the directory of its network.
    pub async fn with_task(task_network: NetworkConfig, endpoints: Vec<Endpoint>) -> (Self, SocketAddr) {
        let node = Self::new();
        node.networks.start_directory(Underlay::parse("192.0.2.1 4789").unwrap());
        node.send_update(1, complete(endpoints)).await;
        node.networks.attach("t1".into(), task_network).await.unwrap();
        let resolver = node.resolver("t1").await;
        (node, resolver)
    }
}

pub fn task_network() -> NetworkConfig {
    worker::task_network::from_task(&task("t1", 3)).unwrap()
}

pub fn web(id: &str, host: u8, ready: bool) -> Endpoint {
    Endpoint {
        service_id: "s1".into(),
        service_name: "web".into(),
        task_name: format!("web.1.{id}"),
        ready,
        ..node::endpoint(id, "n2", "192.0.2.2", host)
    }
}

fn complete(endpoints: Vec<Endpoint>) -> Kind {
    Kind::Complete(NetworkDirectory { endpoints, ..Default::default() })
}

/// Repeats a query until the reply is `expected`, since new endpoints are published after the kernel has them.
async fn wait_for_reply(resolver: SocketAddr, name: &str, expected: Found) {
    let querying = async {
        while ask(resolver, name).await != expected {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let limit = Duration::from_secs(10);
    tokio::time::timeout(limit, querying)
        .await
        .unwrap_or_else(|_| panic!("{name} never became {expected:?}"));
}

#[tokio::test]
async fn replies_follow_changes_of_the_directory() {
    let (node, resolver) =
        Names::with_task(task_network(), vec![web("t8", 8, true), web("t9", 9, false)]).await;
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.8"]));
    assert_eq!(ask(resolver, "web.front.").await, Found::addresses(&["10.0.9.8"]));

    let set = NetworkDifference { set_endpoints: vec![web("t9", 9, true)], ..Default::default() };
    node.send_update(2, Kind::Difference(set)).await;
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.8", "10.0.9.9"]));

    let gone = NetworkDifference { removed_endpoints: vec!["t8".into()], ..Default::default() };
    node.send_update(3, Kind::Difference(gone)).await;
    assert_eq!(
        ask(resolver, "tasks.web.").await,
        Found::addresses(&["10.0.9.9"]),
        "removed endpoints are not returned any more"
    );
    assert_eq!(ask(resolver, "web.1.t9.").await, Found::addresses(&["10.0.9.9"]));

    let virtual_ip = VirtualIp {
        service_id: "s1".into(),
        service_name: "web".into(),
        addresses: vec!["10.0.9.2".into()],
        ..Default::default()
    };
    let set = NetworkDifference { set_virtual_ips: vec![virtual_ip], ..Default::default() };
    node.send_update(4, Kind::Difference(set)).await;
    wait_for_reply(resolver, "web.", Found::addresses(&["10.0.9.2"])).await;

    let mut stream = TcpStream::connect(resolver).await.unwrap();
    assert_eq!(ask_tcp(&mut stream, "web.").await, Found::addresses(&["10.0.9.2"]));
    assert_eq!(
        ask_tcp(&mut stream, "tasks.web.").await,
        Found::addresses(&["10.0.9.9"]),
        "on the same connection"
    );
}

#[tokio::test]
async fn a_long_reply_is_truncated_over_udp_and_complete_over_tcp() {
    let hosts = 10..42;
    let endpoints = hosts.clone().map(|host| web(&format!("t{host}"), host, true));
    let (_node, resolver) = Names::with_task(task_network(), endpoints.collect()).await;

    let addresses = Vec::from_iter(hosts.map(|host| format!("10.0.9.{host}")));
    let addresses = Vec::from_iter(addresses.iter().map(String::as_str));
    let mut stream = TcpStream::connect(resolver).await.unwrap();
    assert_eq!(ask_tcp(&mut stream, "tasks.web.").await, Found::addresses(&addresses));

    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    client.send_to(&question("tasks.web."), resolver).await.unwrap();
    let mut bytes = [0; 4096];
    let length = client.recv(&mut bytes).await.unwrap();
    let reply = Message::from_vec(&bytes[..length]).unwrap();
    assert!(length <= 512, "{length} bytes exceed the limit of RFC 1035 section 4.2.1");
    assert!(reply.metadata.truncation && reply.answers.len() >= 20, "{reply:?}");
}

#[tokio::test]
async fn queries_wait_for_the_directory() {
    let node = Names::new();
    node.networks.adopt("t1".into(), task_network());
    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    client.connect(node.resolver("t1").await).await.unwrap();
    let mut queries = JoinSet::new();
    queries.spawn(async move { ask_on(&client, "tasks.web.").await });
    // A restart of swarmd takes about as long.
    assert!(tokio::time::timeout(Duration::from_millis(300), queries.join_next()).await.is_err());
    node.networks.start_directory(Underlay::parse("192.0.2.1 4789").unwrap());
    node.send_update(1, complete(vec![web("t9", 9, true)])).await;
    assert_eq!(queries.join_next().await.unwrap().unwrap(), Found::addresses(&["10.0.9.9"]));
}

#[tokio::test]
async fn without_a_directory_the_reply_is_a_server_failure() {
    let node = Names::new();
    node.networks.adopt("t1".into(), task_network());
    let resolver = node.resolver("t1").await;
    assert_eq!(ask(resolver, "tasks.web.").await, Found::code(ResponseCode::ServFail));
}

#[tokio::test]
async fn detaching_a_task_closes_its_name_server() {
    let (node, resolver) = Names::with_task(task_network(), vec![]).await;
    // Each of the two has a query in progress.
    let stream = TcpStream::connect(resolver).await.unwrap();
    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    client.send_to(&question("waits.example."), resolver).await.unwrap();
    node.networks.detach("t1".into(), task_network()).await.unwrap();
    assert!(std::net::UdpSocket::bind(resolver).is_ok(), "the socket is still open");
    drop(stream);

    // It is no error to detach a task again, or one that was never attached.
    node.networks.detach("t1".into(), task_network()).await.unwrap();
    node.networks.detach("t2".into(), NetworkConfig::default()).await.unwrap();
}

#[tokio::test]
async fn invalid_messages_and_idle_connections_do_not_block_the_server() {
    let (_node, resolver) = Names::with_task(task_network(), vec![web("t9", 9, true)]).await;
    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    client.connect(resolver).await.unwrap();
    for length in [0, 1, 11, 12, 600, 5000] {
        client.send(&vec![0; length]).await.unwrap();
    }
    let mut streams = Vec::new();
    // There are more connections than the server accepts at the same time, and none sends a query.
    for _ in 0..40 {
        streams.push(TcpStream::connect(resolver).await.unwrap());
    }
    assert_eq!(ask(resolver, "tasks.web.").await, Found::addresses(&["10.0.9.9"]));
}
