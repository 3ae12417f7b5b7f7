//! Service addresses and the resolver's address, as applications in a task use them.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::lab::*;
use imbl::OrdSet;
use netdriver::{Desired, NetworkKey, RESOLVER_PORT, Sandbox, SandboxKey, Scope, Service, Services};

const PORT: u16 = 8000;
const BOUND: Duration = Duration::from_secs(2);
/// How long to wait for a handshake that must fail. Within one host, the kernel completes a good one at once.
const SILENCE: Duration = Duration::from_millis(200);

fn backend(number: u16) -> [IpAddr; 2] {
    let addresses = addresses(9, number);
    [addresses[0].addr(), addresses[1].addr()]
}

/// The service `number` of network 9 with these backends, for both address families.
fn service(number: u16, backends: &[u16], leaving: &[u16]) -> [(IpAddr, Arc<Service>); 2] {
    let of = |family: usize| {
        let all = |numbers: &[u16]| numbers.iter().map(|number| backend(*number)[family]).collect();
        Arc::new(Service { backends: all(backends), leaving: all(leaving) })
    };
    let [v4, v6] = backend(number);
    [(v4, of(0)), (v6, of(1))]
}

/// A network with tasks `t10`, `t11`, … and these services.
fn desired(host: &Host, tasks: std::ops::Range<u16>, services: Services) -> Desired {
    let mut overlay = overlay(9, host.vtep);
    overlay.services = services;
    let sandbox = |n: u16| Sandbox {
        attachments: vec![attachment("red", 9, n)],
        outbound: false,
        resolver: true,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    Desired {
        networks: [(NetworkKey::new("red"), overlay.into())].into(),
        sandboxes: tasks.map(|n| (SandboxKey::new(format!("t{n}")), sandbox(n))).collect(),
        mesh: Default::default(),
        local: Default::default(),
    }
}

async fn serve(
    host: &Host,
    desired: &mut Desired,
    services: impl IntoIterator<Item = (IpAddr, Arc<Service>)>,
) -> usize {
    let overlay = overlay_mut(desired, "red");
    overlay.services = services.into_iter().collect();
    ensure(host, desired, Scope::network("red")).await.len()
}

/// Starts a server that answers each connection and each datagram with its own name.
fn start_server(host: &Host, key: &str) {
    let name = key.to_owned();
    host.run_in_sandbox(key, move || {
        let listener = TcpListener::bind(("::", PORT)).unwrap();
        let socket = UdpSocket::bind(("::", PORT)).unwrap();
        let tcp_name = name.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let name = tcp_name.clone();
                std::thread::spawn(move || {
                    // The server answers each byte with a line.
                    let mut byte = [0];
                    while stream.read(&mut byte).is_ok_and(|read| read == 1) {
                        let peer = stream.peer_addr().unwrap().ip().to_canonical();
                        let _ = stream.write_all(format!("{name} {peer}\n").as_bytes());
                    }
                });
            }
        });
        std::thread::spawn(move || {
            let mut buffer = [0; 64];
            while let Ok((_, from)) = socket.recv_from(&mut buffer) {
                let _ = socket.send_to(name.as_bytes(), from);
            }
        });
    });
}

fn connect(to: IpAddr) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&SocketAddr::new(to, PORT), BOUND)?;
    stream.set_read_timeout(Some(BOUND))?;
    Ok(stream)
}

fn line(stream: &mut TcpStream) -> std::io::Result<String> {
    stream.write_all(b".")?;
    let (mut line, mut byte) = (Vec::new(), [0]);
    while stream.read(&mut byte)? == 1 && byte[0] != b'\n' {
        line.push(byte[0]);
    }
    match line.is_empty() {
        true => Err(std::io::ErrorKind::UnexpectedEof.into()),
        false => Ok(String::from_utf8(line).unwrap()),
    }
}

/// Opens a connection and returns the name of its backend.
fn ask(to: IpAddr) -> std::io::Result<String> {
    let answer = line(&mut connect(to)?)?;
    Ok(answer.split(' ').next().unwrap().to_owned())
}

fn ask_by_datagram(socket: &UdpSocket, to: IpAddr) -> std::io::Result<String> {
    let mut buffer = [0; 64];
    socket.send_to(b"?", (to, PORT))?;
    let (read, from) = socket.recv_from(&mut buffer)?;
    assert_eq!(from.ip().to_canonical(), to, "the answer comes from the service's address");
    Ok(String::from_utf8_lossy(&buffer[..read]).into_owned())
}

fn datagrams() -> UdpSocket {
    let socket = UdpSocket::bind("[::]:0").unwrap();
    socket.set_read_timeout(Some(BOUND)).unwrap();
    socket
}

fn count(answers: Vec<String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    answers.into_iter().for_each(|answer| *counts.entry(answer).or_default() += 1);
    counts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_are_spread_evenly_over_the_backends() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let desired = desired(host, 10..14, Services::from_iter(service(100, &[11, 12, 13], &[])));
    ensure_all(host, &desired).await;
    (11..14).for_each(|n| start_server(host, &format!("t{n}")));
    for vip in backend(100) {
        let tcp = host.run_in_sandbox("t10", move || (0..600).map(|_| ask(vip).unwrap()).collect());
        let udp = host.run_in_sandbox("t10", move || {
            (0..600).map(|_| ask_by_datagram(&datagrams(), vip).unwrap()).collect()
        });
        for counts in [count(tcp), count(udp)] {
            // Each backend should have 200; the standard deviation is 12.
            let is_even = counts.len() == 3 && counts.values().all(|n| (140..=260).contains(n));
            assert!(is_even, "{vip}: {counts:?}");
        }
        let seen = host.run_in_sandbox("t10", move || line(&mut connect(vip).unwrap()).unwrap());
        let client = backend(10)[usize::from(vip.is_ipv6())];
        assert!(seen.ends_with(&format!(" {client}")), "the backend sees the client: {seen}");
        assert!(host.ping("t10", &vip.to_string()), "ping {vip}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_reaches_its_own_service() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let desired = desired(host, 10..11, Services::from_iter(service(100, &[10], &[])));
    ensure_all(host, &desired).await;
    start_server(host, "t10");
    // After a device is set up, the kernel takes a moment until its IPv6 addresses can be used.
    let local = || succeeded(&host.in_sandbox("t10", "ip -6 route show table local")).contains("fd00:9::10");
    wait_until("the address to be local", local).await;
    for vip in backend(100) {
        assert_eq!(host.run_in_sandbox("t10", move || ask(vip).unwrap()), "t10");
        assert_eq!(host.run_in_sandbox("t10", move || ask_by_datagram(&datagrams(), vip).unwrap()), "t10");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_backends_connections_are_refused_at_once() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    ensure_all(host, &desired(host, 10..11, Services::from_iter(service(100, &[], &[])))).await;
    for vip in backend(100) {
        let refused = host.run_in_sandbox("t10", move || connect(vip).unwrap_err().kind());
        assert_eq!(refused, std::io::ErrorKind::ConnectionRefused, "{vip}");
        let error = host.run_in_sandbox("t10", move || {
            let socket = datagrams();
            socket.connect((vip, PORT)).unwrap();
            socket.send(b"?").and_then(|_| socket.recv(&mut [0; 1])).unwrap_err().kind()
        });
        // The kernel's error for a datagram that it refuses to send.
        assert_eq!(error, std::io::ErrorKind::PermissionDenied, "{vip}, UDP");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_under_load_lose_no_connection() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = desired(host, 10..14, Services::from_iter(service(100, &[11, 12, 13], &[])));
    ensure_all(host, &desired).await;
    (11..14).for_each(|n| start_server(host, &format!("t{n}")));
    let stop = Arc::new(AtomicBool::new(false));
    let [vip, _] = backend(100);
    let clients: Vec<_> = (0..2)
        .map(|_| {
            let stop = stop.clone();
            host.spawn_in_sandbox("t10", move || {
                let mut answered = 0;
                while !stop.load(Ordering::Relaxed) {
                    ask(vip).unwrap_or_else(|error| panic!("after {answered}: {error}"));
                    answered += 1;
                }
                answered
            })
        })
        .collect();
    for round in 0..100 {
        let sets: [&[u16]; 4] = [&[11, 12, 13], &[12], &[11, 13], &[13, 12]];
        assert!(serve(host, &mut desired, service(100, sets[(round + 1) % 4], &[11, 12, 13])).await > 0);
    }
    stop.store(true, Ordering::Relaxed);
    let answered: u32 = clients.into_iter().map(|client| client.join().unwrap()).sum();
    assert!(answered > 100, "{answered}");
}

/// The table is left as a packet sees it that has found its chain before a transaction, and its backend after it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_that_draws_a_removed_backend_gets_the_first_one() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    ensure_all(host, &desired(host, 10..13, Services::from_iter(service(100, &[11, 12], &[])))).await;
    start_server(host, "t11");
    succeeded(&host.in_sandbox("t10", "nft delete element inet swarmd ip_backends { 10.9.0.100 . 0x1 }"));
    let [vip, _] = backend(100);
    host.run_in_sandbox("t10", move || (0..40).for_each(|_| assert_eq!(ask(vip).unwrap(), "t11")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_end_when_their_backend_is_removed_and_not_while_it_is_leaving() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = desired(host, 10..13, Services::from_iter(service(100, &[11], &[])));
    ensure_all(host, &desired).await;
    (11..13).for_each(|n| start_server(host, &format!("t{n}")));
    let [vip, _] = backend(100);
    let (mut stream, socket) = host.run_in_sandbox("t10", move || (connect(vip).unwrap(), datagrams()));
    assert!(line(&mut stream).unwrap().starts_with("t11"));
    assert_eq!(ask_by_datagram(&socket, vip).unwrap(), "t11");

    serve(host, &mut desired, service(100, &[12], &[11])).await;
    assert_eq!(
        host.run_in_sandbox("t10", move || ask(vip).unwrap()),
        "t12",
        "new connections go to another backend"
    );
    assert!(line(&mut stream).unwrap().starts_with("t11"));
    assert_eq!(ask_by_datagram(&socket, vip).unwrap(), "t11");

    serve(host, &mut desired, service(100, &[12], &[])).await;
    assert_eq!(ask_by_datagram(&socket, vip).unwrap(), "t12", "the same socket reaches the new backend");
    let error = line(&mut stream).unwrap_err().kind();
    assert_eq!(error, std::io::ErrorKind::ConnectionReset);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_keeps_connections_except_to_removed_backends() {
    let (mut hosts, _switch) = hosts(1).await;
    let services = || service(100, &[11, 12], &[]).into_iter().chain(service(101, &[], &[])).collect();
    let mut desired = desired(&hosts[0], 10..13, services());
    ensure_all(&hosts[0], &desired).await;
    (11..13).for_each(|n| start_server(&hosts[0], &format!("t{n}")));
    let [vip, _] = backend(100);
    let mut streams =
        hosts[0].run_in_sandbox("t10", move || (0..40).map(|_| connect(vip).unwrap()).collect::<Vec<_>>());
    streams.iter_mut().for_each(|stream| _ = line(stream).unwrap());

    hosts[0].restart().await;
    assert_eq!(ensure_all(&hosts[0], &desired).await, [""; 0]);
    let answers = count(streams.iter_mut().map(|stream| line(stream).unwrap()[..3].to_owned()).collect());
    assert_eq!(answers.len(), 2, "{answers:?}");

    hosts[0].restart().await;
    assert!(serve(&hosts[0], &mut desired, service(100, &[12], &[])).await > 0);
    let left = streams.iter_mut().filter_map(|stream| line(stream).ok()).count();
    assert_eq!(left, answers["t12"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_changes_are_repaired() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let desired = desired(host, 10..12, Services::from_iter(service(100, &[11], &[])));
    ensure_all(host, &desired).await;
    start_server(host, "t11");
    let [vip, _] = backend(100);
    for damage in [
        "nft flush ruleset",
        "nft flush chain inet swarmd ip_output",
        "nft flush chain inet swarmd ip_of_1",
        "nft delete element inet swarmd ip_services { 10.9.0.100 }",
        "nft flush map inet swarmd ip_backends",
        "nft insert rule inet swarmd ip_output drop",
    ] {
        succeeded(&host.in_sandbox("t10", damage));
        let attempt = move || TcpStream::connect_timeout(&SocketAddr::new(vip, PORT), SILENCE);
        assert!(host.run_in_sandbox("t10", attempt).is_err(), "{damage}");
        let changes = ensure_all(host, &desired).await;
        assert_eq!(changes.len(), 1, "{damage}: {changes:?}");
        assert_eq!(host.run_in_sandbox("t10", move || ask(vip).unwrap()), "t11", "not repaired: {damage}");
        assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    }
    // The driver does not touch tables that a task creates.
    succeeded(&host.in_sandbox("t10", "nft add table inet mine"));
    assert_eq!(ensure_all(host, &desired).await, [""; 0]);
    assert!(succeeded(&host.in_sandbox("t10", "nft list tables")).contains("inet mine"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_services_need_one_rule() {
    let (mut hosts, _switch) = hosts(1).await;
    let many = |last: &[u16]| -> Services {
        let services = (1000..4000).flat_map(|n| service(n, &[11, 12, 13, 14, 15], &[]));
        services.chain(service(4000, last, &[])).collect()
    };
    let mut desired = desired(&hosts[0], 10..12, many(&[11]));
    ensure_all(&hosts[0], &desired).await;
    start_server(&hosts[0], "t11");
    let [vip, _] = backend(4000);
    assert_eq!(hosts[0].run_in_sandbox("t10", move || ask(vip).unwrap()), "t11");
    let rules = succeeded(&hosts[0].in_sandbox("t10", "nft list chain inet swarmd ip_output"));
    assert_eq!(rules.matches("ip daddr").count(), 1, "{rules}");

    let more = many(&[11, 12]);
    assert!(serve(&hosts[0], &mut desired, more).await > 0);
    hosts[0].restart().await;
    assert_eq!(ensure_all(&hosts[0], &desired).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_are_redirected_to_the_resolver_and_port_53_stays_free() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    ensure_all(host, &desired(host, 10..11, Services::new())).await;
    host.run_in_sandbox("t10", || {
        let resolver = SocketAddr::from(([127, 0, 0, 11], RESOLVER_PORT));
        let (udp, tcp) = (UdpSocket::bind(resolver).unwrap(), TcpListener::bind(resolver).unwrap());
        let own = UdpSocket::bind("0.0.0.0:53").unwrap();
        let _own_tcp = TcpListener::bind("0.0.0.0:53").unwrap();
        let client = UdpSocket::bind("0.0.0.0:0").unwrap();
        client.set_read_timeout(Some(BOUND)).unwrap();
        let mut buffer = [0; 16];

        client.connect("127.0.0.11:53").unwrap();
        client.send(b"query").unwrap();
        let (_, from) = udp.recv_from(&mut buffer).unwrap();
        udp.send_to(b"answer", from).unwrap();
        assert_eq!(
            client.recv(&mut buffer).unwrap(),
            6,
            "a connected socket takes it: the source is port 53"
        );

        client.connect("127.0.0.1:53").unwrap();
        client.send(b"own").unwrap();
        assert_eq!(own.recv(&mut buffer).unwrap(), 3);

        let mut stream = TcpStream::connect_timeout(&"127.0.0.11:53".parse().unwrap(), BOUND).unwrap();
        stream.set_read_timeout(Some(BOUND)).unwrap();
        let (mut accepted, _) = tcp.accept().unwrap();
        stream.write_all(b"query").unwrap();
        accepted.read_exact(&mut buffer[..5]).unwrap();
        accepted.write_all(b"answer").unwrap();
        stream.read_exact(&mut buffer[..6]).unwrap();
    });
    // Queries to the resolver are not tracked as connections.
    let tracked = succeeded(&host.in_sandbox("t10", "cat /proc/net/nf_conntrack"));
    assert!(!tracked.contains("127.0.0.11"), "{tracked}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sandbox_has_the_services_of_all_its_networks() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let mut desired = desired(host, 10..12, Services::from_iter(service(100, &[11], &[])));
    let mut blue = overlay(10, host.vtep);
    let blue_vip: IpAddr = "10.10.0.100".parse().unwrap();
    let of_blue = Service { backends: OrdSet::unit("10.10.0.10".parse().unwrap()), ..Service::default() };
    blue.services = Services::unit(blue_vip, Arc::new(of_blue));
    desired.networks.insert("blue".into(), blue.into());
    let both = desired.sandboxes.get_mut(&"t10".into()).unwrap();
    both.attachments.push(attachment("blue", 10, 10));
    ensure_all(host, &desired).await;
    start_server(host, "t10");
    start_server(host, "t11");
    let [vip, _] = backend(100);
    let answers = host.run_in_sandbox("t10", move || [ask(vip).unwrap(), ask(blue_vip).unwrap()]);
    assert_eq!(answers, ["t11", "t10"]);

    overlay_mut(&mut desired, "red").services = Services::new();
    desired.sandboxes.values_mut().for_each(|sandbox| sandbox.resolver = false);
    ensure_all(host, &desired).await;
    assert_eq!(host.run_in_sandbox("t10", move || ask(blue_vip).unwrap()), "t10");
    assert_eq!(
        succeeded(&host.in_sandbox("t11", "nft list ruleset")),
        "",
        "without services and resolver there is no table"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_forwards_its_own_clients_to_services() {
    let (hosts, _switch) = hosts(2).await;
    let (host, client) = (&hosts[0], &hosts[1]);
    let services = service(100, &[11], &[]).into_iter().chain(service(101, &[], &[]));
    let desired = desired(host, 10..12, services.collect());
    ensure_all(host, &desired).await;
    start_server(host, "t11");
    // The task is a VPN server, and the veth pair its tunnel.
    for line in [
        format!("ip link add tunnel up type veth peer name tunnel netns {}", client.netns).as_str(),
        "ip addr add 10.77.0.1/24 dev tunnel",
        "sysctl -w net.ipv4.ip_forward=1",
        "nft add table ip vpn; add chain ip vpn out { type nat hook postrouting priority 100; }; add rule ip vpn out masquerade",
    ] {
        succeeded(&host.in_sandbox("t10", line));
    }
    for line in
        ["ip link set tunnel up", "ip addr add 10.77.0.2/24 dev tunnel", "ip route add default via 10.77.0.1"]
    {
        succeeded(&client.inside(line));
    }
    wait_until("an answer", || client.run_inside(|| ask(backend(100)[0])).is_ok_and(|name| name == "t11"))
        .await;
    let refusal = client.run_inside(|| connect(backend(101)[0])).unwrap_err();
    assert_eq!(refusal.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_outlive_the_replacement_of_an_earlier_releases_table() {
    let (mut hosts, _switch) = hosts(1).await;
    let desired = desired(&hosts[0], 10..12, Services::from_iter(service(100, &[11], &[])));
    ensure_all(&hosts[0], &desired).await;
    start_server(&hosts[0], "t11");
    succeeded(&hosts[0].in_sandbox("t10", "nft delete chain inet swarmd ip_prerouting"));
    let mut stream = hosts[0].run_in_sandbox("t10", || connect(backend(100)[0])).unwrap();
    hosts[0].restart().await;
    assert_eq!(ensure_all(&hosts[0], &desired).await.len(), 1);
    assert_eq!(line(&mut stream).unwrap(), "t11 10.9.0.10");
}
