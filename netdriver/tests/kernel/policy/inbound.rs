//! Who may reach a task over its network.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use netdriver::{AllowedPorts, Flow, FlowKind, FlowSource, Guard, Netns, SandboxKey, Scope, Tag, Transport};
use socket2::{Domain, Protocol, Socket, Type};

use super::cluster::*;
use super::traffic::*;
use crate::lab::*;

const FAMILIES: [fn(Task) -> IpAddr; 2] = [Task::ipv4, Task::ipv6];

fn red() -> Netns {
    Netns::Network("red".into())
}

fn to_port_80(kind: FlowKind, transport: Transport, from: IpAddr, destination: IpAddr) -> Flow {
    Flow { kind, source: FlowSource::Address(from), destination, protocol: transport as u8, port: 80 }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_allowed_client_reaches_the_allowed_port() {
    let mut cluster = Cluster::new().await;
    cluster.protect_db(allowing(API, only_port(80))).await;
    let _server = listen(cluster.tcp(DB), 80);

    for address in FAMILIES {
        connect(cluster.tcp(API), address(DB), 80);
        assert!(is_unanswered(cluster.tcp(API), address(DB), 81));
        assert!(is_unanswered(cluster.tcp(NEAR), address(DB), 80));
        assert!(is_unanswered(cluster.tcp(FAR), address(DB), 80));
    }

    cluster.hosts[0].restart().await;
    assert_eq!(ensure_all(&cluster.hosts[0], &cluster.desired[0]).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn flows_are_recorded_then_audited_then_dropped() {
    let mut cluster = Cluster::new().await;
    let _server = listen(cluster.tcp(DB), 80);
    for address in FAMILIES {
        connect(cluster.tcp(FAR), address(DB), 80);
        assert!(datagram(&cluster.udp(FAR, address(FAR), 0), &cluster.udp(DB, address(DB), 80)).arrives());

        for (kind, transport) in
            [(FlowKind::Connections, Transport::Tcp), (FlowKind::Datagrams, Transport::Udp)]
        {
            let flow = to_port_80(kind, transport, address(FAR), address(DB));
            assert!(cluster.has_counted(&red(), &flow).await, "{flow:?}");
        }
    }

    let flow = |kind| to_port_80(kind, Transport::Tcp, FAR.ipv4(), DB.ipv4());
    cluster.protect_db(Guard { is_audit: true, ..Guard::default() }).await;
    connect(cluster.tcp(FAR), DB.ipv4(), 80);
    assert!(cluster.has_counted(&red(), &flow(FlowKind::Audited)).await);
    assert!(!cluster.has_counted(&red(), &flow(FlowKind::Dropped)).await);

    cluster.protect_db(Guard::default()).await;
    assert!(is_unanswered(cluster.tcp(FAR), DB.ipv4(), 80));
    assert!(cluster.has_counted(&red(), &flow(FlowKind::Dropped)).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_protected_task_receives_replies_even_on_earlier_connections() {
    let mut cluster = Cluster::new().await;
    let listener = listen(cluster.tcp(FAR), 80);
    let mut earlier = connect(cluster.tcp(DB), FAR.ipv4(), 80);
    let (mut accepted, _) = listener.accept().unwrap();

    cluster.protect_db(Guard::default()).await;
    accepted.write_all(b"!").unwrap();
    earlier.read_exact(&mut [0]).unwrap();

    for address in FAMILIES {
        connect(cluster.tcp(DB), address(FAR), 80);

        let client = cluster.udp(DB, address(DB), 0);
        let server = cluster.udp(FAR, address(FAR), 53);
        assert!(datagram(&server, &client).is_dropped(), "nothing was asked yet");
        assert!(datagram(&client, &server).arrives());
        assert!(Datagram { bytes: 4000, ..datagram(&server, &client) }.arrives(), "a reply in fragments");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_of_one_network_leave_nothing_for_an_audit() {
    let mut cluster = Cluster::new().await;
    cluster.protect_db(allowing(API, only_port(80))).await;
    let _server = listen(cluster.tcp(DB), 80);

    for (allowed, refused) in [(FAR, API), (NEAR, FAR)] {
        cluster.member(DB).guard = Some(allowing(allowed, AllowedPorts::All));
        ensure(&cluster.hosts[0], &cluster.desired[0], Scope::network("red")).await;

        connect(cluster.tcp(allowed), DB.ipv4(), 80);
        assert!(is_unanswered(cluster.tcp(refused), DB.ipv4(), 80));
        assert_eq!(ensure_all(&cluster.hosts[0], &cluster.desired[0]).await, [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_that_the_policy_does_not_list_is_cut_off() {
    let mut cluster = Cluster::new().await;
    cluster.protect_db(Guard::default()).await;
    let near = cluster.udp(NEAR, NEAR.ipv4(), 0);
    assert!(datagram(&cluster.udp(FAR, FAR.ipv4(), 53), &near).arrives());

    cluster.policy(NEAR).remove(&SandboxKey::new(NEAR.name));
    cluster.apply().await;
    let far = cluster.udp(FAR, FAR.ipv4(), 54);
    assert!(datagram(&far, &near).is_dropped());
    assert!(datagram(&near, &far).is_dropped());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_forged_nor_a_reused_address_has_rights() {
    let mut cluster = Cluster::new().await;
    cluster.protect_db(allowing(API, only_port(53))).await;
    let server = cluster.udp(DB, DB.ipv4(), 53);
    let client = cluster.udp(API, API.ipv4(), 0);
    assert!(datagram(&client, &server).arrives());

    // The first datagram resolves the server's MAC address, so that the forged one really leaves.
    assert!(datagram(&cluster.udp(FAR, FAR.ipv4(), 0), &server).is_dropped());
    cluster.run(FAR, &format!("ip address add {}/32 dev eth0", API.ipv4()));
    assert!(datagram(&cluster.udp(FAR, API.ipv4(), 0), &server).is_dropped());

    // The network's rules do not depend on the host's.
    succeeded(&cluster.hosts[0].inside("nft flush ruleset"));
    assert!(datagram(&client, &server).arrives());

    // The server's host does not learn that the address has gone to another endpoint.
    cluster.member(API).tag = Tag::of("heir");
    ensure(&cluster.hosts[1], &cluster.desired[1], Scope::network("red")).await;
    assert!(datagram(&client, &server).is_dropped());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broadcast_from_another_host_needs_a_tag() {
    let mut cluster = Cluster::new().await;
    cluster.desired.iter_mut().flat_map(overlays).for_each(|overlay| overlay.multicast = true);
    cluster.protect_db(Guard { is_audit: true, ..Guard::default() }).await;

    let server = cluster.udp(DB, ANY, 53);
    let client = cluster.udp(FAR, FAR.ipv4(), 0);
    client.set_broadcast(true).unwrap();
    let broadcast = Datagram { destination: Ipv4Addr::BROADCAST.into(), ..datagram(&client, &server) };
    assert!(broadcast.arrives());

    // Without its table, the client's host sends frames without a tag.
    succeeded(&cluster.hosts[1].in_network("red", "nft flush ruleset"));
    assert!(broadcast.is_dropped());

    cluster.hosts[1].restart().await;
    cluster.apply().await;
    assert!(broadcast.arrives());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_advertises_only_its_own_ipv6_address() {
    /// The code 1 tells these advertisements from the kernel's own.
    const HEADER: [u8; 8] = [136, 1, 0, 0, 0, 0, 0, 0];
    let mut cluster = Cluster::new().await;
    cluster.protect_db(Guard::default()).await;

    // The hook sees a frame even if its checksum is wrong.
    cluster.run(DB, "nft add table ip6 seen");
    cluster.run(DB, "nft add chain ip6 seen arrive { type filter hook prerouting priority -500 ; }");
    cluster.run(DB, "nft add set ip6 seen lengths { typeof ip6 length ; flags dynamic ; }");
    cluster.run(DB, "nft add rule ip6 seen arrive @th,0,16 0x8801 add @lengths { ip6 length }");

    let open = || Socket::new(Domain::IPV6, Type::RAW, Some(Protocol::ICMPV6)).unwrap();
    let socket = cluster.hosts[0].run_in_sandbox(NEAR.name, open);
    for (owner, length) in [(API, 111), (NEAR, 222)] {
        let IpAddr::V6(target) = owner.ipv6() else { unreachable!() };
        let mut advertisement = [&HEADER[..], &target.octets()].concat();
        advertisement.resize(length, 0);
        socket.send_to(&advertisement, &SocketAddr::new(DB.ipv6(), 0).into()).unwrap();
    }

    let lengths = || cluster.run(DB, "nft list set ip6 seen lengths");
    wait_until("the genuine advertisement", || lengths().contains("222")).await;
    assert!(!lengths().contains("111"));
}
