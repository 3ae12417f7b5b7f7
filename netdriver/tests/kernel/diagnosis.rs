//! Reads and probes the path between two hosts on a real kernel. Neither changes anything.

use std::net::IpAddr;

use crate::lab::*;
use ethernet::mac_for;
use netdriver::{
    CaptureFilter, CapturedPackets, Clues, ConnectResult, Desired, Loss, PathQuery, PathState, PingResult,
    Probe, ProbeResult, RemoteEndpoint, SeenPackets, TunnelFilter,
};

const TOKEN: u16 = 0x1234;
const ALL: SeenPackets = SeenPackets { request: true, full_request: true, reply: true, full_reply: true };

async fn connected_hosts() -> (Vec<Host>, Switch, Vec<Desired>) {
    let (hosts, switch) = hosts(2).await;
    let desired = joined(&hosts, "red", 9);
    for (host, desired) in hosts.iter().zip(&desired) {
        ensure_all(host, desired).await;
    }
    (hosts, switch, desired)
}

fn address(number: usize, ipv6: bool) -> IpAddr {
    if ipv6 { format!("fd00:9::{number}") } else { format!("10.9.0.{number}") }.parse().unwrap()
}

/// The state of host `i` for packets to the other one's task.
async fn read_path(hosts: &[Host], i: usize) -> PathState {
    hosts[i].driver.diagnosis.read_path(&query(hosts, i)).await.unwrap()
}

async fn read_clues(hosts: &[Host], i: usize, arrival_device: Option<u32>) -> Clues {
    let query = PathQuery { loss: Some(Loss { arrival_device }), ..query(hosts, i) };
    hosts[i].driver.diagnosis.read_path(&query).await.unwrap().clues.unwrap()
}

fn query(hosts: &[Host], i: usize) -> PathQuery {
    let (own, other) = (10 + i, 11 - i);
    PathQuery {
        sandbox: format!("t{i}").into(),
        interface: 0,
        network: "red".into(),
        vni: 9,
        encrypted: false,
        local: hosts[i].vtep,
        mac: mac_for(address(own, false)),
        addresses: vec![address(own, false)],
        virtual_ip: Some("10.9.0.99".parse().unwrap()),
        remote: Some(RemoteEndpoint {
            address: address(other, false),
            mac: mac_for(address(other, false)),
            vtep: hosts[1 - i].vtep,
        }),
        loss: None,
    }
}

fn filter(i: usize, ipv6: bool) -> CaptureFilter {
    let tunnel = TunnelFilter { ipv6: false, port: 4789, vni: 9, spis: None };
    CaptureFilter {
        sandbox: format!("t{i}").into(),
        network: "red".into(),
        token: TOKEN,
        ipv6,
        full_bytes: 1450,
        tunnel: Some(tunnel),
    }
}

/// Probes from host 0 to host 1, and returns the packets that both captured.
async fn probe(hosts: &[Host], ipv6: bool, port: u16) -> (ProbeResult, CapturedPackets, CapturedPackets) {
    let near = hosts[0].driver.diagnosis.capture(&filter(0, ipv6)).await.unwrap();
    let far = hosts[1].driver.diagnosis.capture(&filter(1, ipv6)).await.unwrap();
    let probe = Probe {
        sandbox: "t0".into(),
        address: address(11, ipv6),
        token: TOKEN,
        full_bytes: 1450,
        port: Some(port),
        virtual_ip: None,
    };
    let probed = hosts[0].driver.diagnosis.probe(&probe).await;
    (probed, near.finish(), far.finish())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_is_captured_at_each_point_of_its_path() {
    let (hosts, _switch, desired) = connected_hosts().await;
    for ipv6 in [false, true] {
        let (probed, near, far) = probe(&hosts, ipv6, 80).await;
        assert!(
            matches!(probed.small, PingResult::Answered(_)) && matches!(probed.full, PingResult::Answered(_)),
            "{probed:?}"
        );
        assert_eq!(probed.connection, Some(ConnectResult::Refused));
        for captured in [near, far] {
            assert_eq!([captured.task, captured.tunnel, captured.underlay], [ALL; 3], "IPv6: {ipv6}");
        }
    }
    for (host, desired) in hosts.iter().zip(&desired) {
        assert_eq!(ensure_all(host, desired).await, [""; 0], "nothing was changed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn captures_show_where_a_probe_is_lost() {
    let (hosts, switch, _) = connected_hosts().await;
    let rules = "table inet f { chain f { type filter hook input priority 0; ip saddr 192.168.77.1 udp dport 4789 drop; }; }";
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), rules).unwrap();
    succeeded(&hosts[1].inside(&format!("nft -f {}", file.path().display())));
    let (probed, near, far) = probe(&hosts, false, 80).await;
    assert_eq!((probed.small, probed.connection), (PingResult::Lost, Some(ConnectResult::TimedOut)));
    assert!(near.underlay.request && far.underlay.request && !far.tunnel.request && !far.task.request);
    let clues = read_clues(&hosts, 1, far.arrival_device).await.host;
    assert!(clues.input_rule.unwrap().ends_with("4789 drop\" in chain f of table inet f"));
    assert_eq!((clues.output_rule, clues.rp_filter_device, clues.silent_next_hop), (None, None, None));
    succeeded(&hosts[1].inside("nft delete table inet f"));

    // Frames that are larger than the port's MTU are lost without an error.
    succeeded(&switch.inside("ip link set h2 mtu 1400"));
    let (probed, ..) = probe(&hosts, false, 80).await;
    assert!(matches!(probed.small, PingResult::Answered(_)), "{probed:?}");
    assert_eq!(probed.full, PingResult::Lost);
    // A bridge adds 4 bytes to the MTU for a VLAN tag.
    assert_eq!(probed.largest, Some(1352));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn present_and_missing_entries_are_reported() {
    let (hosts, _switch, _) = connected_hosts().await;
    let socket = hosts[1]
        .driver
        .namespaces
        .tcp_towards(&"t1".into(), "10.9.0.11:8080".parse().unwrap())
        .await
        .unwrap();
    socket.bind("10.9.0.11:8080".parse().unwrap()).unwrap();
    let _server = socket.listen(1).unwrap();
    let (near, far) = (read_path(&hosts, 0).await, read_path(&hosts, 1).await);
    assert_eq!(far.listeners, ["10.9.0.11:8080".parse().unwrap()]);
    assert!(near.has_addresses && near.has_fdb_entry && near.vxlan.is_some());
    assert!([&near.interface, &near.port, &near.bridge].iter().all(|device| device.as_ref().unwrap().1.up));
    assert_eq!((near.neighbour, near.vtep), (Some(mac_for(address(11, false))), Some(hosts[1].vtep)));
    let underlay = near.underlay.unwrap().unwrap();
    assert_eq!((&*underlay.device, underlay.mtu, underlay.inner_bytes), ("up0", 1500, 1450));

    succeeded(&hosts[0].in_network("red", "ip neigh del 10.9.0.11 dev vx0"));
    succeeded(&hosts[0].in_network("red", "bridge fdb del 02:42:0a:09:00:0b dev vx0 dst 192.168.77.2 self"));
    succeeded(&hosts[0].in_sandbox("t0", "ip link set eth0 down"));
    succeeded(&hosts[0].inside("ip link set up0 down"));
    let near = read_path(&hosts, 0).await;
    assert_eq!((near.neighbour, near.vtep), (None, None));
    assert!(!near.interface.unwrap().1.up);
    assert!(near.underlay.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_routes_and_neighbours_of_a_task_are_read() {
    let (hosts, _switch, _) = connected_hosts().await;
    let after = async |command| {
        succeeded(&hosts[0].in_sandbox("t0", command));
        read_clues(&hosts, 0, None).await.task
    };

    let clues = after("ip neigh replace 10.9.0.11 lladdr 02:02:02:02:02:02 dev eth0 nud reachable").await;
    assert_eq!(clues.neighbour, Some(ethernet::Mac([2; 6])));
    assert_eq!(clues.route.unwrap().unwrap().device, "eth0");

    let clues = after("ip route add 10.9.0.11 via 10.9.0.77").await;
    assert_eq!(clues.route.unwrap().unwrap().via, Some(address(77, false)));
    assert!(after("ip route replace unreachable 10.9.0.11").await.route.unwrap().is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_route_of_a_host_shows_as_a_silent_next_hop_and_in_rp_filter() {
    let (hosts, _switch, _) = connected_hosts().await;
    let (.., far) = probe(&hosts, false, 80).await;
    assert!(far.arrival_device.is_some());

    for command in [
        "ip link add side0 up type veth peer name side1",
        "ip link set side1 up",
        "ip route add 192.168.77.1 dev side0",
        "sysctl net.ipv4.conf.all.rp_filter=2 net.ipv4.conf.up0.rp_filter=1",
    ] {
        succeeded(&hosts[1].inside(command));
    }
    probe(&hosts, false, 80).await;
    let clues = read_clues(&hosts, 1, far.arrival_device).await.host;
    assert_eq!(clues.vtep_device.as_deref(), Some("up0"));
    assert_eq!((clues.silent_next_hop, clues.rp_filter_device), (Some(hosts[0].vtep), None));

    succeeded(&hosts[1].inside("sysctl net.ipv4.conf.all.rp_filter=0"));
    let clues = read_clues(&hosts, 1, far.arrival_device).await.host;
    assert_eq!((clues.rp_filter_device.as_deref(), clues.input_rule), (Some("up0"), None));
}
