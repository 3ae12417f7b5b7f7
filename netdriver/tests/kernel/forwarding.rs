//! What a host forwards, and what other programs may do to the driver's part of the host.

use futures_util::StreamExt;
use netdriver::{Desired, HostChange, LocalAttachment, Sandbox, Transport};

use crate::lab::*;
use crate::local_lab::*;
use crate::local_ports::{SILENCE, TIMEOUT, client, forward, serve};
use crate::task_ports::published;

/// The addresses of the neighbour on the host's second network.
const PRIVATE: [&str; 2] = ["10.88.0.2", "fd88::2"];

fn run_all(host: &Host, lines: &[&str]) {
    lines.iter().for_each(|line| _ = succeeded(&host.inside(line)));
}

/// Returns a host on two networks, and a neighbour on each that sends through the host to the other one.
async fn with_two_networks() -> (Vec<Host>, Switch) {
    let (hosts, switch) = hosts(3).await;
    let cable = format!("ip link add lan1 up type veth peer name lan1 netns {}", hosts[2].netns);
    run_all(
        &hosts[0],
        &[&cable, "ip addr add 10.88.0.1/24 dev lan1", "ip addr add fd88::1/64 dev lan1 nodad"],
    );
    run_all(&hosts[1], &["ip route add default via 192.168.77.1", "ip route add default via fd77::1"]);
    run_all(&hosts[2], &["ip link delete up0", "ip link set lan1 up", "ip addr add 10.88.0.2/24 dev lan1"]);
    run_all(&hosts[2], &["ip addr add fd88::2/64 dev lan1 nodad", "ip route add default via 10.88.0.1"]);
    run_all(&hosts[2], &["ip route add default via fd88::1"]);
    wait_until("the second network", || PRIVATE.iter().all(|to| reaches(&hosts[0], to))).await;
    (hosts, switch)
}

fn reaches(from: &Host, to: &str) -> bool {
    from.inside(&format!("ping -c 1 -W 0.5 {to}")).status.success()
}

fn switches(host: &Host) -> String {
    succeeded(&host.inside("sysctl -n net.ipv4.ip_forward net.ipv6.conf.all.forwarding")).replace('\n', "")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_did_not_route_forwards_only_for_its_containers() {
    let (mut hosts, _switch) = with_two_networks().await;
    let (before, desired) = (hosts[0].traces(), published());
    ensure_all(&hosts[0], &desired).await;
    assert_eq!(switches(&hosts[0]), "11");
    wait_reached(&hosts[0], &[("task", PRIVATE[0])]).await;
    assert!(!PRIVATE.iter().any(|to| reaches(&hosts[1], to)));

    // The next process knows whose forwarding this is, even without the table.
    run_all(&hosts[0], &["nft flush ruleset"]);
    wait_until("routing without the table", || PRIVATE.iter().all(|to| reaches(&hosts[1], to))).await;
    hosts[0].restart().await;
    ensure_all(&hosts[0], &desired).await;
    assert!(!PRIVATE.iter().any(|to| reaches(&hosts[1], to)));

    ensure_all(&hosts[0], &Desired::default()).await;
    assert_eq!((switches(&hosts[0]).as_str(), hosts[0].traces()), ("00", before));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_routed_keeps_routing() {
    let (hosts, _switch) = with_two_networks().await;
    let is_routing = || reaches(&hosts[1], PRIVATE[0]);
    for settings in
        ["net.ipv4.conf.up0.forwarding=1 net.ipv4.conf.lan1.forwarding=1", "net.ipv4.ip_forward=1"]
    {
        run_all(&hosts[0], &[&format!("sysctl -w {settings}")]);
        for desired in [published(), Desired::default()] {
            ensure_all(&hosts[0], &desired).await;
            wait_until(settings, is_routing).await;
        }
    }

    // The operator takes the switch over.
    run_all(&hosts[0], &["sysctl -w net.ipv4.ip_forward=0"]);
    ensure_all(&hosts[0], &published()).await;
    std::fs::remove_file(hosts[0].dir().with_file_name("forwarding.ip")).unwrap();
    ensure_all(&hosts[0], &published()).await;
    wait_until("routing", is_routing).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bridges_of_others_work_as_before() {
    let (hosts, _switch) = with_two_networks().await;
    let host = &hosts[0];
    ensure_all(host, &published()).await;
    run_all(host, &["ip link add docker0 up type bridge", "ip link set lan1 master docker0"]);
    run_all(host, &["ip addr flush dev lan1", "ip addr add 10.88.0.1/24 dev docker0"]);
    wait_until("a container of Docker to get out", || reaches(&hosts[2], "192.168.77.2")).await;

    // A bridge for virtual machines, whose frames the packet filter sees.
    run_all(host, &["sysctl -e -w net.bridge.bridge-nf-call-iptables=1", "ip link add vms up type bridge"]);
    run_all(host, &["ip link set lan1 master vms", "ip link set up0 master vms"]);
    run_all(&hosts[1], &["ip addr add 10.88.0.3/24 dev up0"]);
    wait_until("frames to cross the bridge", || reaches(&hosts[1], PRIVATE[0])).await;
    ensure_all(host, &Desired::default()).await;
    assert_eq!(switches(host), "11", "Docker still needs it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_reach_only_the_published_ports_of_docker() {
    let (hosts, _switch) = with_two_networks().await;
    let host = &hosts[0];
    let _container = hosts[2].run_inside(|| std::net::TcpListener::bind("0.0.0.0:80").unwrap());
    run_all(host, &["ip link add docker0 up type bridge", "ip link set lan1 master docker0"]);
    run_all(host, &["ip addr flush dev lan1", "ip addr add 10.88.0.1/24 dev docker0"]);
    run_all(
        host,
        &[
            "iptables-nft -N DOCKER-USER",
            "iptables-nft -N DOCKER-ISOLATION-STAGE-2",
            "iptables-nft -A FORWARD -j DOCKER-USER",
            "iptables-nft -P FORWARD DROP",
            "iptables-nft -t nat -A PREROUTING -p tcp --dport 9090 -j DNAT --to 10.88.0.2:80",
        ],
    );
    ensure_all(host, &published()).await;
    let connects = |to: &'static str, timeout| {
        host.run_in_sandbox("task", move || {
            std::net::TcpStream::connect_timeout(&to.parse().unwrap(), timeout).is_ok()
        })
    };
    assert!(connects("10.88.0.2:80", TIMEOUT), "the bridge is not Docker's yet");

    let mut reports = host.driver.host_changes().await.unwrap();
    run_all(host, &["iptables-nft -A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP"]);
    assert_eq!(restore(host, &mut reports).await, ["host: set nftables table swarmd_docker"]);
    assert!(connects("192.168.77.1:9090", TIMEOUT));
    assert!(!connects("10.88.0.2:80", SILENCE));

    ensure_all(host, &Desired::default()).await;
    assert!(!host.traces().contains("swarmd_docker"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_network_manager_removes_is_reported_and_restored() {
    let (hosts, _switch) = hosts(2).await;
    let (host, mut desired) = (&hosts[0], published());
    let ports = vec![forward(Transport::Tcp, "0.0.0.0:8082")];
    let of_user = local(&[("web", &[LocalAttachment { ports, ..on(&bridge(1, true), 0, 2) }])]);
    desired.sandboxes.extend(of_user.sandboxes);
    desired.local = of_user.local;
    ensure_all(host, &desired).await;
    ["web", "task"].iter().for_each(|sandbox| serve(host, sandbox));
    let port = succeeded(&host.inside("ip -br link show master br-1"));
    let unplug = format!("ip link set {} nomaster", port.split('@').next().unwrap());
    for (damage, change) in [
        ("sysctl -w net.ipv4.ip_forward=0", HostChange::Rules),
        ("sysctl -w net.ipv4.conf.up0.forwarding=0", HostChange::Rules),
        ("sysctl -w net.ipv6.conf.all.forwarding=0", HostChange::Rules),
        ("nft delete table inet swarmd_forwarding", HostChange::Rules),
        ("ip addr flush dev br-1", HostChange::Devices),
        ("ip link set br-1 down", HostChange::Devices),
        (unplug.as_str(), HostChange::Devices),
        ("ip route flush dev swarm_in_mesh", HostChange::Devices),
        ("sysctl -w net.ipv6.conf.swarm_in_mesh.disable_ipv6=1", HostChange::Devices),
    ] {
        let mut reports = host.driver.host_changes().await.unwrap();
        run_all(host, &[damage]);
        wait_reported(&mut reports, change).await;
        let repairs = match change {
            HostChange::Rules => host.driver.restore_rules().await.changes.len(),
            _ => ensure_all(host, &desired).await.len(),
        };
        assert!(repairs > 0, "{damage}");
        assert_eq!(ensure_all(host, &desired).await, [""; 0], "{damage}");
        for port in ["192.168.77.1:8080", "192.168.77.1:8082"] {
            assert_eq!(hosts[1].run_inside(client(port, TIMEOUT)), "192.168.77.2", "{damage}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_drivers_own_changes_are_no_damage() {
    let (hosts, _switch) = hosts(1).await;
    let (host, mut desired) = (&hosts[0], published());
    desired
        .sandboxes
        .insert("other".into(), Sandbox { outbound: true, resolver: true, ..Sandbox::default() });
    let mut reports = host.driver.host_changes().await.unwrap();
    ensure_all(host, &desired).await;
    ensure_all(host, &Desired::default()).await;
    // No event marks the end of the reports.
    while let Ok(change) = tokio::time::timeout(SILENCE, reports.next()).await {
        assert!(!matches!(change, Some(HostChange::Devices | HostChange::Sandboxes)), "{change:?}");
    }
}
