//! A policy fails closed when another program flushes nftables.

use std::net::{IpAddr, UdpSocket};

use futures_util::StreamExt;
use netdriver::{AllowedPorts, Guard, HostChange};
use tokio::task::JoinSet;

use super::cluster::*;
use super::traffic::*;
use crate::lab::*;

/// The word after `key` in the output of `ip`.
fn field<'a>(output: &'a str, key: &str) -> &'a str {
    output.split([' ', '/']).skip_while(|word| *word != key).nth(1).expect(key)
}

fn flush_hosts(cluster: &Cluster) {
    for host in &cluster.hosts {
        succeeded(&host.inside("nft flush ruleset"));
    }
}

/// Returns whether a datagram arrives that `from` sends by this route, without the rules in its own sandbox.
fn arrives_by(cluster: &Cluster, from: Task, route: &str, to: &UdpSocket, destination: IpAddr) -> bool {
    cluster.run(from, "nft flush ruleset");
    cluster.run(from, &format!("ip route add {destination} {route}"));
    let client = cluster.udp(from, ANY, 0);
    let is_dropped = Datagram { destination, ..datagram(&client, to) }.is_dropped();

    cluster.run(from, &format!("ip route delete {destination}"));
    !is_dropped
}

/// Tries each path that leads around the overlay: through a host to [`DB`], and from [`NEAR`] to its host.
fn open_detours(cluster: &Cluster) -> Vec<String> {
    let mut open = Vec::new();

    let server = cluster.udp(DB, ANY, 0);
    for (from, interface) in [(NEAR, "eth1"), (NEAR, "published"), (FAR, "ingress")] {
        let shown = cluster.run(DB, &format!("ip address show {interface}"));
        if arrives_by(cluster, from, "via 172.18.0.1", &server, field(&shown, "inet").parse().unwrap()) {
            open.push(format!("to {interface} of db"));
        }
    }

    let host = &cluster.hosts[0];
    let server = host.bind_udp("192.168.77.1:0");
    let links = succeeded(&host.inside("ip -oneline link"));
    for (interface, host_end) in [("ingress", "swarm_in_mesh"), ("published", "alias near")] {
        let link = links.lines().find(|link| link.contains("swarm_in_") && link.contains(host_end)).unwrap();
        let mac = field(link, "ether");
        cluster.run(NEAR, &format!("ip neighbour replace {} lladdr {mac} dev {interface}", host.vtep));
        if arrives_by(cluster, NEAR, &format!("dev {interface}"), &server, host.vtep) {
            open.push(format!("from {interface} of near"));
        }
    }
    open
}

/// Waits until the published ports of [`DB`] answer on both hosts, and egress works.
async fn wait_allowed_traffic(cluster: &Cluster) {
    let hosts = &cluster.hosts;
    for (from, to, port) in [(1, 0, 8080), (0, 1, 8080), (1, 0, 8081)] {
        let answers = || connects(hosts[from].run_inside(tcp_socket), hosts[to].vtep, port);
        wait_until(&format!("port {port} of host {to}"), answers).await;
    }

    let outside = listen(hosts[1].run_inside(tcp_socket), 0);
    let port = outside.local_addr().unwrap().port();
    wait_until("egress", || connects(cluster.tcp(NEAR), hosts[1].vtep, port)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flushed_host_is_no_way_around_a_policy() {
    let mut cluster = Cluster::with_published_ports().await;
    let _server = listen(cluster.tcp(DB), 80);
    cluster.protect_db(Guard::default()).await;
    wait_allowed_traffic(&cluster).await;

    flush_hosts(&cluster);
    assert_eq!(open_detours(&cluster), [""; 0]);

    cluster.hosts[0].restart().await;
    cluster.apply().await;
    wait_allowed_traffic(&cluster).await;

    cluster.desired.iter_mut().flat_map(overlays).for_each(|overlay| overlay.policy = None);
    cluster.apply().await;
    wait_allowed_traffic(&cluster).await;
    for host in &cluster.hosts {
        assert!(!succeeded(&host.inside("nft list tables")).contains("swarmd_barriers"));
    }

    // The same packets arrive without a policy, so it was the barriers that stopped them.
    flush_hosts(&cluster);
    wait_until("all detours to be open", || open_detours(&cluster).len() == 5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flushed_host_is_restored_without_an_audit() {
    let mut cluster = Cluster::with_published_ports().await;
    let _server = listen(cluster.tcp(DB), 80);
    cluster.protect_db(Guard::default()).await;

    let mut repairs = JoinSet::new();
    for host in &cluster.hosts {
        let driver = host.driver.clone();
        let mut reports = driver.host_changes().await.unwrap();
        repairs.spawn(async move {
            while reports.next().await.is_some() {
                drop(driver.restore_rules().await);
                drop(driver.restore_ports().await);
            }
        });
    }

    flush_hosts(&cluster);
    wait_allowed_traffic(&cluster).await;
    repairs.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flushed_network_is_closed_until_it_is_repaired() {
    let mut cluster = Cluster::with_published_ports().await;
    let _listener = listen(cluster.tcp(DB), 80);
    let server = cluster.udp(DB, ANY, 0);
    // The senders learn the server's MAC address, so that their later datagrams reach the barrier.
    for task in [NEAR, FAR] {
        connect(cluster.tcp(task), DB.ipv4(), 80);
    }
    cluster.protect_db(allowing(API, AllowedPorts::All)).await;

    for host in &cluster.hosts {
        let mut reports = host.driver.host_changes().await.unwrap();
        succeeded(&host.in_network("red", "nft flush ruleset"));
        succeeded(&host.in_network("mesh", "nft flush ruleset"));
        wait_reported(&mut reports, HostChange::Devices).await;
    }
    assert!(!arrives_by(&cluster, NEAR, "dev eth0", &server, DB.ipv4()));
    assert!(!arrives_by(&cluster, FAR, "dev eth0", &server, DB.ipv4()));
    assert!(!arrives_by(&cluster, NEAR, "dev ingress", &server, DB.on_mesh()));

    cluster.apply().await;
    wait_allowed_traffic(&cluster).await;
    connect(cluster.tcp(API), DB.ipv4(), 80);
    assert!(is_unanswered(cluster.tcp(FAR), DB.ipv4(), 80));
}
