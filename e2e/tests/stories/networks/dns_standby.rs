//! DNS while the daemon restarts. `make machine` has the proof with the real systemd.

use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};

use e2e::dns::RESOLVER;
use e2e::{FdStore, Lab, TIMEOUT, wait};

use super::tasks::{create, run_container};

#[test]
fn queries_wait_for_the_next_daemon() {
    let lab = Lab::new("dns handover", 1);
    let host = lab.host(1);
    let mut store = FdStore::new(host);
    store.launch("");
    host.wait_ready();
    host.sh("swarmctl swarm init && swarmctl network create --driver overlay --internal --attachable net")
        .ok();

    let task = create(&lab, "web", "h1", "--network net");
    let clients = [task, run_container(host, "own", "--network net")];
    let expected = task.wait_lookup("the name", TIMEOUT, "web.", |answer| !answer.records.is_empty());

    // The queries also outlast a daemon that fails to start.
    assert!(host.terminate().success());
    let lookups = clients.map(|client| client.begin_lookup("web."));
    store.launch("--group no-such-group");
    assert!(!host.wait_exit().success());
    let orphan = add_foreign_sockets(&mut store, "removed");
    store.launch("");
    host.wait_ready();

    for answer in lookups.into_iter().flat_map(|lookup| lookup.answers().unwrap()) {
        assert_eq!(answer, expected);
    }
    assert!(store.contents().is_empty());
    wait("the sockets without a sandbox to close", TIMEOUT, || UdpSocket::bind(orphan));
    let environment = fs::read(format!("/proc/{}/environ", host.processes("containerd")[0])).unwrap();
    assert!(!String::from_utf8_lossy(&environment).contains("LISTEN_FDS="));

    // One sandbox gets the sockets of another namespace, and the other gets half a pair.
    assert!(host.terminate().success());
    let (sandbox, _) = store.contents().pop().unwrap();
    store.contents().truncate(1);
    add_foreign_sockets(&mut store, &sandbox);
    store.launch("");
    host.wait_ready();

    assert!(store.contents().is_empty());
    for client in clients {
        wait("new sockets", TIMEOUT, || client.in_netns(|| TcpStream::connect(RESOLVER)));
        assert_eq!(client.lookup("web."), expected);
    }
}

/// Returns the address of the UDP socket.
fn add_foreign_sockets(store: &mut FdStore<'_>, sandbox: &str) -> SocketAddr {
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = udp.local_addr().unwrap();
    store.contents().extend([(sandbox.to_owned(), udp.into()), (sandbox.to_owned(), tcp.into())]);
    address
}
