//! Published ports of tasks, with unusual clients and unusual tasks.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

use netdriver::{
    Desired, Frontend, HostChange, HostPort, LocalAttachment, Mesh, MeshMember, MeshPorts, Overlay, Port,
    Sandbox, Transport,
};

use crate::lab::*;
use crate::local_lab::*;
use crate::local_ports::{TIMEOUT, client, forward, serve};

const MESH: &str = "192.168.77.1:8080";
const HOST_MODE: &str = "192.168.77.1:8081";

/// The first host with one sandbox, `task`, which has 10.9.0.10 on a network. Its port 80 is [`MESH`] and [`HOST_MODE`].
pub fn published() -> Desired {
    let (vtep, ingress) = ([192, 168, 77, 1].into(), attachment("mesh", 8, 10));
    let ports = |number| [Transport::Tcp, Transport::Udp].map(|transport| Port { number, transport });
    let tasks = || ingress.addresses.iter().map(|address| address.addr());
    let backends = tasks().map(|address| SocketAddr::new(address, 80)).collect();
    let frontend = Frontend { backends, ..Frontend::default() };
    let mut mesh = MeshPorts::default();
    ports(8080).into_iter().for_each(|port| mesh.insert(port, frontend.clone()));
    mesh.tasks.extend(tasks());
    let task = Sandbox {
        attachments: vec![attachment("red", 9, 10)],
        outbound: true,
        resolver: true,
        ingress: Some(ingress.clone()),
        host_ports: ports(8081)
            .map(|port| HostPort { port, target: 80, restriction: Default::default() })
            .into(),
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    let networks = [("red", overlay(9, vtep)), ("mesh", Overlay { ingress: true, ..overlay(8, vtep) })];
    Desired {
        networks: networks.map(|(key, overlay)| (key.into(), overlay.into())).into(),
        sandboxes: [("task".into(), task)].into(),
        mesh: Mesh::Member(MeshMember {
            network: "mesh".into(),
            address: [169, 254, 192, 1].into(),
            ports: mesh,
        }),
        ..Desired::default()
    }
}

/// Sends more than fits into a packet to the listener and back, and returns the client's address as that sees it.
fn exchange(from: &Host, to: &'static str, listener: &TcpListener) -> String {
    let mut near =
        from.run_inside(move || TcpStream::connect_timeout(&to.parse().unwrap(), TIMEOUT)).expect(to);
    let (mut far, seen) = listener.accept().unwrap();
    for _ in 0..2 {
        near.write_all(&[7; 5000]).unwrap();
        far.set_read_timeout(Some(TIMEOUT)).unwrap();
        far.read_exact(&mut [0; 5000]).expect(to);
        std::mem::swap(&mut near, &mut far);
    }
    seen.ip().to_string()
}

fn exchange_datagrams(from: &Host, to: &str, server: &UdpSocket) {
    let client = from.bind_udp(if to.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" });
    client.connect(to).unwrap();
    [&client, server].iter().for_each(|socket| socket.set_read_timeout(Some(TIMEOUT)).unwrap());
    client.send(b"?").unwrap();
    server.send_to(b"!", server.recv_from(&mut [0]).expect(to).1).unwrap();
    client.recv(&mut [0]).expect(to);
}

fn listen(host: &Host, sandbox: &str, address: &'static str) -> (TcpListener, UdpSocket) {
    let (tcp, udp) =
        host.run_in_sandbox(sandbox, move || (TcpListener::bind(address), UdpSocket::bind(address)));
    let tcp = tcp.unwrap();
    socket2::SockRef::from(&tcp).set_read_timeout(Some(TIMEOUT)).unwrap();
    (tcp, udp.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_that_listens_on_one_address_of_its_task_is_reached() {
    let (hosts, _switch) = hosts(2).await;
    ensure_all(&hosts[0], &published()).await;
    let driver = hosts[0].driver.clone();
    let mut relay = tokio::task::JoinSet::new();
    relay.spawn(async move { driver.namespaces.relay(&"task".into()).await });
    let is_relaying = || succeeded(&hosts[0].in_sandbox("task", "ss -Hltn6")).contains(":61054");
    wait_until("the relay", is_relaying).await;
    for address in ["10.9.0.10:80", "172.18.0.2:80"] {
        let (tcp, udp) = listen(&hosts[0], "task", address);
        for port in [MESH, HOST_MODE] {
            assert_eq!(exchange(&hosts[1], port, &tcp), "192.168.77.2");
            exchange_datagrams(&hosts[1], port, &udp);
        }
        assert_eq!(exchange(&hosts[1], "[fd77::1]:8080", &tcp), "10.8.0.1", "through the relay");
        exchange_datagrams(&hosts[1], "[fd77::1]:8080", &udp);
    }
    let (tcp, _) = listen(&hosts[0], "task", "[fd00:9::10]:80");
    assert_eq!(exchange(&hosts[1], "[fd77::1]:8080", &tcp), "fd77::2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_in_a_subnet_of_the_hosts_own_devices_is_answered() {
    let (hosts, _switch) = hosts(2).await;
    let (host, router, mut desired) = (&hosts[0], &hosts[1], published());
    let ports = [Transport::Tcp, Transport::Udp].map(|protocol| forward(protocol, "0.0.0.0:8082")).to_vec();
    let of_user = local(&[("web", &[LocalAttachment { ports, ..on(&bridge(1, true), 0, 2) }])]);
    desired.sandboxes.extend(of_user.sandboxes);
    desired.local = of_user.local;
    succeeded(&host.inside("ip route add default via 192.168.77.2"));
    ensure_all(host, &desired).await;
    let (task, web) = (listen(host, "task", "0.0.0.0:80"), listen(host, "web", "0.0.0.0:80"));
    // In the subnets of the gateway, where the task has that very address too, of the bridge and of the ingress network.
    for client in ["172.18.7.7", "172.18.0.2", "10.1.7.7", "10.8.7.7"] {
        succeeded(&router.inside(&format!("ip addr add {client}/32 dev lo")));
        succeeded(&router.inside(&format!("ip route replace 192.168.77.1/32 dev up0 src {client}")));
        for (port, (tcp, udp)) in [(MESH, &task), (HOST_MODE, &task), ("192.168.77.1:8082", &web)] {
            assert_eq!(exchange(router, port, tcp), "192.168.77.1", "{client} to {port}");
            exchange_datagrams(router, port, udp);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_may_switch_ipv6_off() {
    let (mut hosts, _switch) = hosts(2).await;
    let (mut desired, of_user) = (published(), local(&[("web", &[on(&bridge(1, true), 0, 2)])]));
    desired.sandboxes.extend(of_user.sandboxes);
    desired.local = of_user.local;
    ensure_all(&hosts[0], &desired).await;
    for sandbox in ["task", "web"] {
        succeeded(&hosts[0].in_sandbox(sandbox, "sysctl -w net.ipv6.conf.all.disable_ipv6=1"));
    }
    hosts[0].restart().await;
    assert_eq!(ensure_all(&hosts[0], &desired).await, [""; 0]);
    let (tcp, _) = listen(&hosts[0], "task", "0.0.0.0:80");
    assert_eq!(exchange(&hosts[1], MESH, &tcp), "192.168.77.2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_a_task_removes_are_reported_and_restored() {
    let (hosts, _switch) = hosts(2).await;
    let (host, desired) = (&hosts[0], published());
    ensure_all(host, &desired).await;
    serve(host, "task");
    let mut reports = host.driver.host_changes().await.unwrap();
    for damage in ["nft flush ruleset", "nft flush table inet swarmd", "nft delete table netdev swarmd_ports"]
    {
        succeeded(&host.in_sandbox("task", damage));
        // Replacing a table is reported too, and then nothing is missing.
        loop {
            wait_reported(&mut reports, HostChange::Sandboxes).await;
            if !host.driver.sandboxes.restore_sandboxes().await.changes.is_empty() {
                break;
            }
        }
        assert_eq!(ensure_all(host, &desired).await, [""; 0], "{damage}");
        assert_eq!(hosts[1].run_inside(client(MESH, TIMEOUT)), "192.168.77.2");
    }
}

/// Serves [`MESH`] from a map with the name that release 0.3 used. Its key is one that every nft accepts.
const EARLIER_RULES: &str = "
    table ip swarmd_ports {
        map tcp_backends { type inet_service : ipv4_addr . inet_service; elements = { 8080 : 10.8.0.10 . 80 }; }
        chain earlier { dnat ip addr . port to tcp dport map @tcp_backends; }
    }
    flush map ip swarmd_ports tcp_targets
    delete element ip swarmd_ports translations { tcp . 8080 }
    add element ip swarmd_ports translations { tcp . 8080 : goto earlier }
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_maps_of_an_earlier_release_are_replaced_within_their_table() {
    let (mut hosts, _switch) = hosts(2).await;
    let list = |host: &Host| succeeded(&host.inside("nft --handle list table ip swarmd_ports"));
    ensure_all(&hosts[0], &published()).await;
    serve(&hosts[0], "task");

    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&script, EARLIER_RULES).unwrap();
    succeeded(&hosts[0].inside(&format!("nft -f {}", script.path().display())));
    let before = list(&hosts[0]);

    hosts[0].restart().await;
    ensure_all(&hosts[0], &published()).await;
    let after = list(&hosts[0]);
    assert!(!after.contains("tcp_backends"), "{after}");
    assert_eq!(after.lines().next(), before.lines().next(), "the table has a new handle");
    assert_eq!(hosts[1].run_inside(client(MESH, TIMEOUT)), "192.168.77.2");
}
