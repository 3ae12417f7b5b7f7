//! A fence cuts every path of a task at its deadline, and outlives the driver.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream};
use std::time::{Duration, Instant};

use netdriver::SandboxKey;
use socket2::Socket;

use crate::lab::*;
use crate::policy::cluster::*;
use crate::policy::traffic::*;

const HOUR: Duration = Duration::from_secs(3600);
/// A packet that passes has arrived by then, unless the machine is busy.
const SILENCE: Duration = Duration::from_millis(200);

/// An open connection of [`DB`].
struct Connection {
    path: &'static str,
    db: TcpStream,
    peer: TcpStream,
}

/// Opens one connection over each path.
fn connect_all(cluster: &Cluster) -> Vec<Connection> {
    let hosts = &cluster.hosts;
    let on_host = |host: usize| hosts[host].run_inside(tcp_socket);
    let clients: [(_, Socket, IpAddr, _); _] = [
        ("overlay", cluster.tcp(API), DB.ipv4(), 80),
        ("overlay over IPv6", cluster.tcp(API), DB.ipv6(), 80),
        ("neighbour", cluster.tcp(NEAR), DB.ipv4(), 80),
        ("mesh", on_host(0), hosts[1].vtep, 8080),
        ("mesh on the task's node", on_host(1), hosts[0].vtep, 8080),
        ("host mode", on_host(1), hosts[0].vtep, 8081),
    ];

    let server = listen(cluster.tcp(DB), 80);
    let mut connections = Vec::from(clients.map(|(path, client, address, port)| {
        let peer = connect(client, address, port);
        Connection { path, db: server.accept().unwrap().0, peer }
    }));

    let outside = listen(on_host(1), 9000);
    let db = connect(cluster.tcp(DB), hosts[1].vtep, 9000);
    connections.push(Connection { path: "egress", db, peer: outside.accept().unwrap().0 });
    connections
}

fn send(connections: &[Connection]) {
    connections.iter().for_each(|connection| (&connection.db).write_all(b"x").unwrap());
}

#[track_caller]
fn assert_received(connections: &[Connection]) {
    for connection in connections {
        (&connection.peer).read_exact(&mut [0]).expect(connection.path);
    }
}

#[track_caller]
fn assert_silent(connections: &[Connection]) {
    std::thread::sleep(SILENCE);
    for Connection { path, peer, .. } in connections {
        peer.set_nonblocking(true).unwrap();
        assert!(peer.peek(&mut [0]).is_err(), "{path} is open");
        peer.set_nonblocking(false).unwrap();
    }
}

async fn open_for(cluster: &Cluster, time: Duration) {
    let fences = &cluster.hosts[0].driver.sandboxes.fences;
    fences.open_until(&DB.name.into(), Instant::now() + time).await.unwrap();
}

fn has_outer_table(host: &Host) -> bool {
    let list = "nft list tables";
    let lists = [host.inside(list), host.in_network("red", list), host.in_network("mesh", list)];
    lists.iter().any(|tables| succeeded(tables).contains("swarmd_fence"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_connections_pause_at_the_deadline_and_resume_after_a_renewal() {
    let cluster = Cluster::with_published_ports().await;
    open_for(&cluster, HOUR).await;
    let connections = connect_all(&cluster);

    let lease = Duration::from_secs(1);
    open_for(&cluster, lease).await;
    tokio::time::sleep(lease).await;
    assert_eq!(ensure_all(&cluster.hosts[0], &cluster.desired[0]).await, [""; 0]);

    let server = cluster.udp(DB, DB.ipv4(), 0);
    let neighbour = cluster.udp(NEAR, NEAR.ipv4(), 0);
    assert!(datagram(&neighbour, &server).is_dropped());
    assert!(datagram(&server, &server).arrives(), "health checks use the loopback device");
    assert!(datagram(&neighbour, &cluster.udp(FAR, FAR.ipv4(), 0)).arrives());
    send(&connections);
    assert_silent(&connections);

    open_for(&cluster, HOUR).await;
    assert_received(&connections);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_the_task_nor_a_firewall_reload_opens_a_fence() {
    let mut cluster = Cluster::with_published_ports().await;
    let connections = connect_all(&cluster);

    open_for(&cluster, Duration::ZERO).await;
    cluster.run(DB, "nft flush table inet swarmd_fence_db");
    send(&connections);
    assert_silent(&connections);

    open_for(&cluster, Duration::ZERO).await;
    succeeded(&cluster.hosts[0].inside("nft flush ruleset"));
    cluster.hosts[0].restart().await;
    cluster.apply().await;
    assert!(is_unanswered(cluster.tcp(DB), cluster.hosts[1].vtep, 9000));
    assert_silent(&connections);

    cluster.hosts[0].driver.sandboxes.fences.lift(&DB.name.into()).await.unwrap();
    assert!(!has_outer_table(&cluster.hosts[0]));
    assert!(datagram(&cluster.udp(DB, ANY, 0), &cluster.udp(API, API.ipv4(), 0)).arrives());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_driver_removes_a_fence_with_its_sandbox() {
    let mut cluster = Cluster::with_published_ports().await;
    open_for(&cluster, HOUR).await;
    assert!(has_outer_table(&cluster.hosts[0]));

    cluster.hosts[0].restart().await;
    cluster.desired[0].sandboxes.remove(&SandboxKey::new(DB.name));
    cluster.apply().await;
    open_for(&cluster, HOUR).await;
    assert!(!has_outer_table(&cluster.hosts[0]));
}
