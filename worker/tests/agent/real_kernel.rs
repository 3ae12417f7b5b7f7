//! The networks of a node on a real kernel, over a restart. Needs root, `ip` and `nsenter`.

use std::net::IpAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use engine::Owner;
use engine::network::{CacheWriter, Error, Membership, NetworkConfig, Networks, Underlay};
use engine::network_config::{LocalAttachment, LocalDriver, LocalNetwork, LocalSandbox, PortForward};
use netdriver::{Config, HostPort, Netdriver, Netns, Port, SandboxKey, Subnet, Transport};
use proto::network::network_update::Kind;
use proto::network::{Endpoint, NetworkDirectory, NetworkUpdate, WatchResponse};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::dns::{Found, ask_on, ask_tcp};
use super::node::{endpoint, task};
use super::wait::wait_until;

/// The address of the name server in a task.
const RESOLVER: &str = "127.0.0.11:53";

/// A host: a network namespace with one device.
struct Host(String);

impl Host {
    fn new(name: &str) -> Self {
        let host = Self(format!("ag-{}-{name}", std::process::id()));
        host.ip(&["netns", "add", &host.0]);
        host.ip(&["-n", &host.0, "link", "add", "up0", "type", "bridge"]);
        host.ip(&["-n", &host.0, "addr", "add", "192.0.2.1/24", "dev", "up0"]);
        host.ip(&["-n", &host.0, "link", "set", "up0", "up"]);
        host
    }

    fn ip(&self, arguments: &[&str]) -> String {
        let output = Command::new("ip").args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    async fn driver(&self, dir: &Path) -> Arc<Netdriver> {
        let host_netns = Some(format!("/run/netns/{}", self.0).into());
        Arc::new(Netdriver::open(Config { host_netns, ..Config::new(dir.join("netns")) }).await.unwrap())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.ip(&["netns", "del", &self.0]);
    }
}

struct Actor {
    networks: Networks,
    of_users: Networks,
    running: JoinSet<()>,
}

fn actor(driver: Arc<Netdriver>, underlay: Option<Underlay>) -> Actor {
    let (of_users, run) = Networks::new(driver, Owner::User, CancellationToken::new());
    let networks = of_users.of(Owner::SwarmTask);
    networks.join(Membership { node: "n1".into(), underlay, cache: CacheWriter::disabled() });
    let mut running = JoinSet::new();
    running.spawn(run);
    Actor { networks, of_users, running }
}

fn directory() -> WatchResponse {
    let other = Endpoint { ready: true, ..endpoint("t9", "n2", "192.0.2.2", 9) };
    let endpoints = vec![endpoint("t1", "n1", "192.0.2.1", 3), other];
    let directory = NetworkDirectory { endpoints, ..Default::default() };
    let kind = Some(Kind::Complete(directory));
    let update = NetworkUpdate { network_id: "net1".into(), index: 1, kind, ..Default::default() };
    WatchResponse { updates: vec![update], moment: None }
}

fn task_network(id: &str, host: u8) -> NetworkConfig {
    worker::task_network::from_task(&task(id, host)).unwrap()
}

/// Sends a query to port 53 from a sandbox.
async fn ask_within(driver: &Netdriver, sandbox: &str) -> Found {
    let client = driver.namespaces.udp_towards(&sandbox.into(), RESOLVER.parse().unwrap()).await.unwrap();
    ask_on(&client, "t9.").await
}

async fn dial_within(driver: &Netdriver, sandbox: &str) -> TcpStream {
    let socket = driver.namespaces.tcp_towards(&sandbox.into(), RESOLVER.parse().unwrap()).await.unwrap();
    socket.connect(RESOLVER.parse().unwrap()).await.unwrap()
}

/// Listens on port 53 in a sandbox, like an application that is a name server itself.
async fn taken_port(driver: &Netdriver, sandbox: &str) -> TcpListener {
    let socket = driver.namespaces.tcp_towards(&sandbox.into(), RESOLVER.parse().unwrap()).await.unwrap();
    socket.bind("0.0.0.0:53".parse().unwrap()).unwrap();
    socket.listen(1).unwrap()
}

/// Returns whether the network has an entry for the endpoint on the other node.
async fn knows_peer(driver: &Netdriver) -> bool {
    let kernel_state = driver.observe().await.unwrap();
    format!("{:?}", kernel_state.get(&Netns::Network("net1".into()))).contains("10.0.9.9")
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_keep_their_network_over_a_restart_and_the_last_one_removes_it() {
    let (host, dir) = (Host::new("restart"), tempfile::Builder::new().prefix("ag-").tempdir().unwrap());
    let driver = host.driver(dir.path()).await;
    let underlay = Underlay { local: IpAddr::from([192, 0, 2, 1]), advertised: None, port: 4789 };
    let mut before = actor(driver.clone(), None);
    before.networks.start_directory(underlay);
    before.networks.update(directory()).await.unwrap();
    before.networks.attach("t1".into(), task_network("t1", 3)).await.unwrap();
    before.networks.attach("t2".into(), task_network("t2", 4)).await.unwrap();
    assert!(before.networks.sandbox_path(&"t1".into()).exists());
    assert!(knows_peer(&driver).await);
    assert_eq!(ask_within(&driver, "t1").await, Found::addresses(&["10.0.9.9"]));
    let (web, mut stream) = (taken_port(&driver, "t1").await, dial_within(&driver, "t1").await);
    assert_eq!(ask_tcp(&mut stream, "t9.").await, Found::addresses(&["10.0.9.9"]));
    before.running.shutdown().await;
    drop((before, driver));

    let driver = host.driver(dir.path()).await;
    let mut after = actor(driver.clone(), Some(underlay));
    after.networks.adopt("t1".into(), task_network("t1", 3));
    after.networks.finish_adoption();
    // `t2` has ended meanwhile, and there is no manager yet. The network stays as it is, since `t1` needs it.
    after.networks.detach("t2".into(), task_network("t2", 4)).await.unwrap();
    assert!(after.networks.sandbox_path(&"t1".into()).exists());
    assert!(!after.networks.sandbox_path(&"t2".into()).exists());
    assert!(knows_peer(&driver).await);
    after.networks.start_directory(underlay);
    after.networks.update(directory()).await.unwrap();
    // The nftables rules of the earlier process redirect the query.
    assert_eq!(ask_within(&driver, "t1").await, Found::addresses(&["10.0.9.9"]));
    drop((web, stream));
    after.networks.attach("t3".into(), task_network("t3", 5)).await.unwrap();
    assert!(knows_peer(&driver).await);
    for (id, host) in [("t1", 3), ("t3", 5)] {
        after.networks.detach(id.into(), task_network(id, host)).await.unwrap();
    }
    after.networks.clear().await.unwrap();
    let left: Vec<_> = driver.observe().await.unwrap().into_keys().filter(|p| *p != Netns::Host).collect();
    assert!(left.is_empty(), "{left:?}");
    after.running.shutdown().await;
    drop(after);
    Arc::into_inner(driver).unwrap().namespaces.remove_netns_dir().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_moves_as_soon_as_the_host_needs_its_subnet() {
    let (host, dir) = (Host::new("move"), tempfile::Builder::new().prefix("ag-").tempdir().unwrap());
    let driver = host.driver(dir.path()).await;
    let mut node = actor(driver.clone(), None);
    node.networks.finish_adoption();
    node.networks.attach("t1".into(), NetworkConfig::default()).await.unwrap();
    let gateway = || host.ip(&["-n", &host.0, "-4", "addr", "show", "dev", "swarm_gwbridge"]);
    assert!(gateway().contains("172.18.0.1/16"));
    host.ip(&["-n", &host.0, "link", "add", "lan0", "type", "bridge"]);
    host.ip(&["-n", &host.0, "link", "set", "lan0", "up"]);
    host.ip(&["-n", &host.0, "addr", "add", "172.18.0.9/16", "dev", "lan0"]);
    wait_until("the gateway has another subnet", || gateway().contains("172.24.0.1/16")).await;
    node.networks.clear().await.unwrap();
    node.running.shutdown().await;
    drop(node);
    Arc::into_inner(driver).unwrap().namespaces.remove_netns_dir().unwrap();
}

fn bridge(number: u8, device: &str) -> Arc<LocalNetwork> {
    let subnet =
        Subnet { net: format!("10.{number}.0.0/24").parse().unwrap(), gateway: [10, number, 0, 1].into() };
    Arc::new(LocalNetwork {
        host_addresses: Vec::new(),
        id: format!("{number:064x}"),
        name: format!("net{number}"),
        driver: LocalDriver::Bridge {
            device: device.to_owned(),
            masquerade: true,
            icc: true,
            modes: Default::default(),
        },
        subnets: vec![subnet],
        mtu: None,
        internal: false,
    })
}

/// A user's container on the first bridge, with one published port.
fn container(number: u8, host_port: u16) -> (SandboxKey, NetworkConfig) {
    let address = IpAddr::from([10, 1, 0, number]);
    let attachment = LocalAttachment {
        network: bridge(1, "br-1"),
        interface: "eth0".to_owned(),
        mac: ethernet::mac_for(address),
        addresses: vec![ipnet::IpNet::new(address, 24).unwrap()],
        gateways: vec![[10, 1, 0, 1].into()],
        open_ports: Vec::new(),
        sysctls: Vec::new(),
        ports: vec![PortForward {
            protocol: Transport::Tcp,
            host_address: [0; 4].into(),
            host_port,
            container_port: 80,
        }],
        device: None,
        routes: Vec::new(),
    };
    let local = LocalSandbox { attachments: vec![attachment], has_resolver: true, ..LocalSandbox::default() };
    (format!("{number:064x}").into(), NetworkConfig { local: Some(local), ..NetworkConfig::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_without_a_network_reaches_only_itself() {
    let (host, dir) = (Host::new("none"), tempfile::Builder::new().prefix("ag-").tempdir().unwrap());
    let driver = host.driver(dir.path()).await;
    let mut node = actor(driver.clone(), None);
    node.networks.finish_adoption();
    let network = NetworkConfig { loopback_only: true, ..NetworkConfig::default() };
    node.networks.attach("t1".into(), network).await.unwrap();
    let netns = format!("--net={}", node.networks.sandbox_path(&"t1".into()).display());
    let addresses = Command::new("nsenter").args([&netns, "ip", "-4", "-br", "address"]).output().unwrap();
    let addresses = String::from_utf8(addresses.stdout).unwrap();
    assert_eq!(Vec::from_iter(addresses.split_whitespace()), ["lo", "UNKNOWN", "127.0.0.1/8"]);
    assert!(!host.ip(&["-n", &host.0, "-br", "link"]).contains("swarm_gwbridge"));
    assert_eq!(node.networks.audit().await.unwrap(), Vec::<String>::new());
    node.networks.clear().await.unwrap();
    node.running.shutdown().await;
    drop(node);
    Arc::into_inner(driver).unwrap().namespaces.remove_netns_dir().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn users_keep_their_bridges_and_ports_beside_a_swarm_that_reaches_no_manager() {
    let (host, dir) = (Host::new("users"), tempfile::Builder::new().prefix("ag-").tempdir().unwrap());
    let has_device = |name: &str| host.ip(&["-n", &host.0, "-br", "link"]).contains(name);
    let attach = async |node: &Actor, (key, network)| node.of_users.attach(key, network).await;
    let holder = |result| {
        if let Err(Error::PortInUse { holder, .. }) = result { holder } else { panic!("{result:?}") }
    };
    let port = Port { number: 8080, transport: Transport::Tcp };
    let host_ports = vec![HostPort { port, target: 80, restriction: Default::default() }];
    let mut before = actor(host.driver(dir.path()).await, None);
    before.networks.finish_adoption();
    before
        .networks
        .attach("t2".into(), NetworkConfig { host_ports, ..NetworkConfig::default() })
        .await
        .unwrap();
    before.of_users.keep(vec![bridge(2, "br-2")]).await.unwrap();
    assert!(before.of_users.keep(vec![bridge(2, "br-2"), bridge(3, "up0")]).await.is_err());
    assert_eq!(holder(attach(&before, container(2, 8080)).await), "a service of the swarm");
    attach(&before, container(2, 8081)).await.unwrap();
    attach(&before, container(3, 8082)).await.unwrap();
    assert!(holder(attach(&before, container(4, 8081)).await).contains("PID"));
    before.of_users.release().await;
    before.running.shutdown().await;
    drop(before);

    let driver = host.driver(dir.path()).await;
    let mut after = actor(driver.clone(), None);
    after.networks.adopt("t1".into(), task_network("t1", 3));
    let ((kept, network), (stray, _)) = (container(2, 8081), container(3, 8082));
    after.of_users.adopt(kept.clone(), network.clone());
    after.of_users.finish_adoption();
    wait_until("the strays are gone", || {
        !has_device("br-2") && !after.of_users.sandbox_path(&stray).exists()
    })
    .await;
    assert!(has_device("br-1") && after.networks.sandbox_path(&"t2".into()).exists());
    after.of_users.detach(kept, network).await.unwrap();
    attach(&after, container(4, 8081)).await.unwrap();

    after.networks.clear().await.unwrap();
    assert!(has_device("br-1") && !has_device("swarm_gwbridge"));
    after.of_users.clear().await.unwrap();
    assert!(!has_device("br-1"));
    after.running.shutdown().await;
    drop(after);
    Arc::into_inner(driver).unwrap().namespaces.remove_netns_dir().unwrap();
}
