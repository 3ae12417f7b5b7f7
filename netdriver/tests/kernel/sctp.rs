//! Service addresses and published ports with SCTP, on a kernel that supports it.
//!
//! The tests run in a virtual machine: see `guest`.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use crate::lab::*;
use netdriver::{
    Desired, Frontend, HostPort, Mesh, MeshMember, MeshPorts, NetworkKey, Peer, PeerKey, Port, Sandbox,
    SandboxKey, Service, Services, Transport,
};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockProtocol, SockType, SockaddrStorage, bind, connect, listen, socket,
};

const VNI: u8 = 9;
const PORT: u16 = 8000;
/// The virtual machine is slow.
const BOUND: Duration = Duration::from_secs(20);

/// A one-to-one style SCTP socket (RFC 6458 section 4) is used like a TCP socket.
fn sctp(family: AddressFamily) -> OwnedFd {
    socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, SockProtocol::Sctp).unwrap()
}

/// Starts a server that answers each association with its own name and the client's address.
fn start_server(host: &Host, key: &str) {
    let name = key.to_owned();
    host.run_in_sandbox(key, move || {
        let server = sctp(AddressFamily::Inet6);
        let anywhere: SocketAddr = format!("[::]:{PORT}").parse().unwrap();
        bind(server.as_raw_fd(), &SockaddrStorage::from(anywhere)).unwrap();
        listen(&server, Backlog::new(16).unwrap()).unwrap();
        let listener = TcpListener::from(server);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let peer = stream.peer_addr().unwrap().ip().to_canonical();
                let _ = stream.write_all(format!("{name} {peer}").as_bytes());
                // The association stays open until the client has read the answer.
                let _ = stream.read(&mut [0]);
            }
        });
    });
}

/// Opens an association and returns the answer of its backend.
fn ask(to: IpAddr, port: u16) -> std::io::Result<String> {
    let family = if to.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let mut stream = TcpStream::from(sctp(family));
    stream.set_write_timeout(Some(BOUND))?;
    stream.set_read_timeout(Some(BOUND))?;
    connect(stream.as_raw_fd(), &SockaddrStorage::from(SocketAddr::new(to, port)))?;
    let mut answer = [0; 128];
    let length = stream.read(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer[..length]).into_owned())
}

fn endpoint(number: u16) -> [IpAddr; 2] {
    let addresses = addresses(VNI, number);
    [addresses[0].addr(), addresses[1].addr()]
}

fn service(number: u16, backends: &[u16]) -> [(IpAddr, Arc<Service>); 2] {
    let of = |family: usize| {
        let backends = backends.iter().map(|number| endpoint(*number)[family]).collect();
        Arc::new(Service { backends, ..Service::default() })
    };
    let [v4, v6] = endpoint(number);
    [(v4, of(0)), (v6, of(1))]
}

/// A network with `t10` and `t11` on the first host and `t12` on the second. The service address 100 has the last two
/// as backends, and 101 has the first.
fn desired(hosts: &[Host], own: usize) -> Desired {
    let places = [(10, 0), (11, 0), (12, 1)];
    let mut overlay = overlay(VNI, hosts[own].vtep);
    overlay.peers = places.iter().map(|(number, host)| peer(VNI, *number, hosts[*host].vtep)).collect();
    let services = [service(100, &[11, 12]), service(101, &[10])];
    overlay.services = services.into_iter().flatten().collect::<Services>();
    let sandbox = |n: u16| Sandbox {
        attachments: vec![attachment("red", VNI, n)],
        outbound: false,
        resolver: false,
        host_ports: Vec::new(),
        ingress: None,
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    let here = places.iter().filter(|(_, host)| *host == own);
    Desired {
        networks: [(NetworkKey::new("red"), overlay.into())].into(),
        sandboxes: here.map(|(n, _)| (SandboxKey::new(format!("t{n}")), sandbox(*n))).collect(),
        mesh: Default::default(),
        local: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with SCTP: see guest"]
async fn a_service_address_translates_sctp() {
    run("modprobe", &["sctp"]);
    let (hosts, _switch) = hosts(2).await;
    for (own, host) in hosts.iter().enumerate() {
        ensure_all(host, &desired(&hosts, own)).await;
    }
    let [first, second] = [&hosts[0], &hosts[1]];
    for (host, key) in [(first, "t10"), (first, "t11"), (second, "t12")] {
        start_server(host, key);
    }
    let local = || succeeded(&first.in_sandbox("t10", "ip -6 route show table local")).contains("fd00:9::10");
    wait_until("the address to be local", local).await;

    for family in [0, 1] {
        let [spread, own] = [100, 101].map(|number| endpoint(number)[family]);
        let answers: BTreeSet<String> =
            first.run_in_sandbox("t10", move || (0..16).map(|_| ask(spread, PORT).unwrap()).collect());
        // One backend is on the other host. Both see the client's address.
        let client = endpoint(10)[family];
        let expected = ["t11", "t12"].map(|key| format!("{key} {client}"));
        assert_eq!(answers.into_iter().collect::<Vec<_>>(), expected, "{spread}");
        let own = first.run_in_sandbox("t10", move || ask(own, PORT).unwrap());
        assert!(own.starts_with("t10 "), "a service reaches itself: {own}");
    }
}

/// An ingress network with `t10` on the second host. Its port is 9000 in the mesh, and 9001 in host mode.
fn with_published_ports(hosts: &[Host], own: usize) -> Desired {
    let address = |host: usize| std::net::Ipv4Addr::new(169, 254, 192, 1 + host as u8);
    let port = |number| Port { number, transport: Transport::Sctp };
    let mut overlay = netdriver::Overlay { ingress: true, ..overlay(VNI, hosts[own].vtep) };
    overlay.peers = [peer(VNI, 10, hosts[1].vtep)].into_iter().collect();
    for (number, host) in hosts.iter().enumerate() {
        let peer = Peer {
            sources: Vec::new(),
            mac: ethernet::mac_for(address(number)),
            addresses: vec![address(number).into()],
            vtep: host.vtep,
        };
        overlay.peers.insert(PeerKey::new(format!("h{number}")), Arc::new(peer));
    }
    let backends = endpoint(10).into_iter().map(|address| SocketAddr::new(address, PORT)).collect();
    let mut ports = MeshPorts::default();
    ports.insert(port(9000), Frontend { backends, ..Frontend::default() });
    ports.tasks.extend(endpoint(10));
    let sandbox = Sandbox {
        attachments: Vec::new(),
        outbound: true,
        resolver: false,
        host_ports: vec![HostPort { port: port(9001), target: PORT, restriction: Default::default() }],
        ingress: Some(attachment("mesh", VNI, 10)),
        local: None,
        egress: Default::default(),
        reaches_metadata: false,
    };
    Desired {
        networks: [(NetworkKey::new("mesh"), overlay.into())].into(),
        sandboxes: (own == 1).then(|| (SandboxKey::new("t10"), sandbox)).into_iter().collect(),
        mesh: Mesh::Member(MeshMember { network: NetworkKey::new("mesh"), address: address(own), ports }),
        local: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a kernel with SCTP: see guest"]
async fn a_published_port_takes_sctp() {
    run("modprobe", &["sctp"]);
    let (hosts, _switch) = hosts(3).await;
    let (nodes, client) = (&hosts[..2], &hosts[2]);
    for (own, host) in nodes.iter().enumerate() {
        ensure_all(host, &with_published_ports(nodes, own)).await;
    }
    start_server(&nodes[1], "t10");
    let local =
        || succeeded(&nodes[1].in_sandbox("t10", "ip -6 route show table local")).contains("fd00:9::10");
    wait_until("the address to be local", local).await;

    for prefix in ["192.168.77.", "fd77::"] {
        for (node, port) in [(1, 9000), (2, 9000), (2, 9001)] {
            let to = format!("{prefix}{node}").parse().unwrap();
            let answer = client.run_inside(move || ask(to, port)).map_err(|error| error.to_string());
            assert_eq!(answer, Ok(format!("t10 {prefix}3")), "port {port} of {to}");
        }
    }
}
