//! Published ports of sandboxes on bridges.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use netdriver::{HostPort, LocalAttachment, Port, PortForward, Sandbox, Transport};
use tokio::task::JoinSet;

use crate::lab::*;
use crate::local_lab::*;

pub const TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which a packet that must not arrive counts as dropped.
pub const SILENCE: Duration = Duration::from_millis(200);

pub fn forward(protocol: Transport, on_host: &str) -> PortForward {
    let on_host: SocketAddr = on_host.parse().unwrap();
    PortForward { protocol, host_address: on_host.ip(), host_port: on_host.port(), container_port: 80 }
}

/// Answers each client of port 80 with the address that it sees. The thread ends with the test's process.
pub fn serve(host: &Host, sandbox: &str) {
    let listener = host.run_in_sandbox(sandbox, || TcpListener::bind("[::]:80").unwrap());
    std::thread::spawn(move || {
        while let Ok((mut stream, peer)) = listener.accept() {
            let _ = write!(stream, "{}", peer.ip().to_canonical());
        }
    });
}

/// Returns a client of `server`, which yields the answer, or nothing if it cannot connect in time.
pub fn client(server: &'static str, timeout: Duration) -> impl FnOnce() -> String {
    move || {
        let mut answer = String::new();
        if let Ok(mut stream) = TcpStream::connect_timeout(&server.parse().unwrap(), timeout) {
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream.read_to_string(&mut answer).unwrap();
        }
        answer
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_is_reached_from_everywhere_unless_it_is_on_localhost() {
    let (hosts, _switch) = hosts(2).await;
    let (host, neighbour, (one, two)) = (&hosts[0], &hosts[1], (bridge(1, true), bridge(2, true)));
    let ports =
        ["0.0.0.0:8080", "[::]:8080", "127.0.0.1:8081"].map(|on_host| forward(Transport::Tcp, on_host));
    let web = LocalAttachment { ports: ports.to_vec(), ..on(&one, 0, 2) };
    ensure_all(host, &local(&[("web", &[web]), ("near", &[on(&one, 0, 3)]), ("far", &[on(&two, 0, 2)])]))
        .await;
    serve(host, "web");
    assert_eq!(neighbour.run_inside(client("192.168.77.1:8080", TIMEOUT)), "192.168.77.2");
    assert_eq!(neighbour.run_inside(client("[fd77::1]:8080", TIMEOUT)), "fd77::2");
    assert_eq!(host.run_inside(client("192.168.77.1:8080", TIMEOUT)), "192.168.77.1");
    for localhost in ["127.0.0.1:8080", "127.0.0.1:8081"] {
        assert_eq!(host.run_inside(client(localhost, TIMEOUT)), "10.1.0.1");
    }
    for is_filtered in [1, 0] {
        succeeded(&host.inside(&format!("sysctl -e -w net.bridge.bridge-nf-call-iptables={is_filtered}")));
        for sandbox in ["web", "near", "far"] {
            let seen = host.run_in_sandbox(sandbox, client("192.168.77.1:8080", TIMEOUT));
            assert_eq!(seen, "10.1.0.1", "from {sandbox}, br_netfilter {is_filtered}");
        }
    }

    assert_eq!(neighbour.run_inside(client("192.168.77.1:8081", TIMEOUT)), "");
    for line in [
        "sysctl -w net.ipv4.conf.up0.route_localnet=1",
        "ip addr flush dev lo",
        "ip route add 127.0.0.1/32 via 192.168.77.1",
    ] {
        succeeded(&neighbour.inside(line));
    }
    assert_eq!(neighbour.run_inside(client("127.0.0.1:8081", SILENCE)), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tasks_and_containers_reach_each_others_ports_but_not_the_hosts_loopback() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let ports = vec![forward(Transport::Tcp, "0.0.0.0:8080")];
    let mut desired = local(&[("web", &[LocalAttachment { ports, ..on(&bridge(1, true), 0, 2) }])]);
    let port = Port { number: 8081, transport: Transport::Tcp };
    let host_ports = vec![HostPort { port, target: 80, restriction: Default::default() }];
    desired.sandboxes.insert("task".into(), Sandbox { outbound: true, host_ports, ..Sandbox::default() });
    ensure_all(host, &desired).await;
    serve(host, "web");
    serve(host, "task");
    assert_eq!(host.run_in_sandbox("task", client("192.168.77.1:8080", TIMEOUT)), "10.1.0.1");
    assert_eq!(host.run_in_sandbox("web", client("192.168.77.1:8081", TIMEOUT)), "10.1.0.2");

    let private = host.bind_udp("127.0.0.1:53");
    private.set_read_timeout(Some(SILENCE)).unwrap();
    for line in ["sysctl -w net.ipv4.conf.eth0.route_localnet=1", "ip addr flush dev lo"] {
        succeeded(&host.in_sandbox("web", line));
    }
    host.run_in_sandbox("web", || {
        UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"x", "127.0.0.1:53").unwrap()
    });
    assert!(private.recv(&mut [0]).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_udp_client_that_keeps_sending_follows_the_port() {
    let (hosts, _switch) = hosts(2).await;
    let (host, network) = (&hosts[0], bridge(1, true));
    let client = hosts[1].bind_udp("0.0.0.0:0");
    for owner in ["nobody", "a", "b"] {
        let of = |key, number| {
            let ports = Vec::from_iter((key == owner).then(|| forward(Transport::Udp, "0.0.0.0:5353")));
            [LocalAttachment { ports, ..on(&network, 0, number) }]
        };
        ensure_all(host, &local(&[("a", &of("a", 2)), ("b", &of("b", 3))])).await;
        let bind = || UdpSocket::bind("0.0.0.0:80").unwrap();
        let server =
            if owner == "nobody" { host.bind_udp("0.0.0.0:5353") } else { host.run_in_sandbox(owner, bind) };
        server.set_read_timeout(Some(SILENCE)).unwrap();
        let arrives = || client.send_to(b"x", "192.168.77.1:5353").is_ok() && server.recv(&mut [0]).is_ok();
        wait_until(&format!("a datagram for {owner}"), arrives).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_socket_of_a_port_keeps_programs_off_it_and_relays_between_families() {
    let (hosts, _switch) = hosts(1).await;
    let host = &hosts[0];
    let ports = [Transport::Tcp, Transport::Udp].map(|protocol| forward(protocol, "[::]:8080"));
    let mut web = LocalAttachment { ports: ports.to_vec(), ..on(&bridge(1, true), 0, 2) };
    web.addresses.truncate(1);
    web.gateways.retain(IpAddr::is_ipv4);
    ensure_all(host, &local(&[("web", std::slice::from_ref(&web))])).await;
    serve(host, "web");

    let program = host.run_inside(|| TcpListener::bind("[::1]:8080").unwrap());
    let error = host.driver.namespaces.bind_port(ports[0]).await.unwrap_err().to_string();
    assert!(error.starts_with("port [::]:8080/tcp is in use by ") && error.contains("PID"), "{error}");
    drop(program);
    let mut relays = JoinSet::new();
    for port in ports {
        relays.spawn(host.driver.namespaces.bind_port(port).await.unwrap().relay(web.target(&port).unwrap()));
    }
    assert!(host.run_inside(|| TcpListener::bind("[::1]:8080").is_err()));
    assert_eq!(host.run_inside(client("[::1]:8080", TIMEOUT)), "10.1.0.1");

    let (client, server) =
        (host.bind_udp("[::1]:0"), host.run_in_sandbox("web", || UdpSocket::bind("0.0.0.0:80").unwrap()));
    for socket in [&client, &server] {
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    }
    client.send_to(b"?", "[::1]:8080").unwrap();
    server.send_to(b"!", server.recv_from(&mut [0]).unwrap().1).unwrap();
    assert_eq!(client.recv(&mut [0; 2]).unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_obeys_the_hosts_firewall() {
    let (hosts, _switch) = hosts(2).await;
    let host = &hosts[0];
    let neighbour = &hosts[1];
    let mut ports =
        ["0.0.0.0:8080", "[::]:8080", "192.168.77.1:8081"].map(|at| forward(Transport::Tcp, at)).to_vec();
    ports.push(forward(Transport::Udp, "0.0.0.0:8080"));
    let web = LocalAttachment { ports, ..on(&bridge(1, true), 0, 2) };
    ensure_all(host, &local(&[("web", &[web]), ("other", &[on(&bridge(2, true), 0, 2)])])).await;
    serve(host, "web");

    succeeded(&host.inside("nft add table inet mine"));
    succeeded(&host.inside("nft add chain inet mine input { type filter hook input priority 0 ; }"));
    succeeded(&host.inside("nft add rule inet mine input th dport 8080-8081 drop"));
    let published = ["192.168.77.1:8080", "[fd77::1]:8080", "192.168.77.1:8081"];
    for port in published {
        assert_eq!(neighbour.run_inside(client(port, SILENCE)), "", "{port}");
    }
    assert_eq!(host.run_in_sandbox("other", client(published[0], TIMEOUT)), "10.1.0.1");

    succeeded(&host.inside("nft flush chain inet mine input"));
    let seen = published.map(|port| neighbour.run_inside(client(port, TIMEOUT)));
    assert_eq!(seen, ["192.168.77.2", "fd77::2", "192.168.77.2"]);

    let server = host.run_in_sandbox("web", || UdpSocket::bind("0.0.0.0:80").unwrap());
    server.set_read_timeout(Some(TIMEOUT)).unwrap();
    for bytes in [1, 1400, 5000] {
        neighbour.bind_udp("0.0.0.0:0").send_to(&vec![0; bytes], published[0]).unwrap();
        let (received, sender) = server.recv_from(&mut [0; 5000]).unwrap();
        assert_eq!((received, sender.ip()), (bytes, neighbour.vtep));
    }
}
