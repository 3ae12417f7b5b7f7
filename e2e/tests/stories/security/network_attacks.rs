//! Attacks on managers over the network, with and without a certificate, and nodes with a wrong clock.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::grpc::{channel, channel_with, credentials, manager_addr, run_on};
use crate::services::start_service;
use e2e::{Host, Lab, TIMEOUT, wait};
use hyper_util::rt::TokioIo;
use identity::{RootCertificate, tls};
use proto::wire::control_client::ControlClient;
use proto::wire::dispatcher_client::DispatcherClient;
use proto::wire::node_ca_client::NodeCaClient;
use proto::wire::{
    Annotations, CreateNetworkRequest, IssueNodeCertificateRequest, NetworkSpec, NodeDescription,
    SessionRequest,
};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UnixStream};
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::service_fn;

/// The number of connections that send nothing, and of those that begin a TLS handshake.
const HALF_OPEN: usize = 5_000;
const LARGE: usize = 100 << 20;
/// The limit for the growth of a manager's memory under each of these attacks.
const MOST_GROWTH_KIB: u64 = 96 << 10;

/// Connects without a client certificate.
async fn anonymous(root: &RootCertificate, to: &Host) -> Channel {
    channel_with(tls::anonymous(root).unwrap(), to).await.unwrap()
}

fn local(host: &Host) -> Channel {
    let path = host.socket().trim_start_matches("unix://").to_owned();
    Endpoint::from_static("http://local").connect_with_connector_lazy(service_fn(move |_| {
        let path = path.clone();
        async move { UnixStream::connect(path).await.map(TokioIo::new) }
    }))
}

/// Asserts that a message was refused for its size. The connection may end before all of it was sent.
#[track_caller]
fn assert_too_large<T: std::fmt::Debug>(what: &str, answer: Result<T, Status>) {
    let status = answer.expect_err(what);
    let is_cut = matches!(status.code(), Code::Unknown | Code::Unavailable | Code::Cancelled);
    assert!(status.code() == Code::OutOfRange || is_cut, "{what}: {status:?}");
}

#[test]
fn messages_of_100_mib_are_refused_and_use_no_memory() {
    let lab = Lab::swarm("large messages", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let mine = credentials(h2);
    let before = e2e::resident_kib(h1.pid()).unwrap();
    let large = || "x".repeat(LARGE);
    let csr = || IssueNodeCertificateRequest { csr: vec![b'x'; LARGE], ..Default::default() };
    run_on(h2, async {
        let node = channel(&mine, h1);
        assert_too_large(
            "a node's request",
            NodeCaClient::new(node.clone()).issue_node_certificate(csr()).await,
        );
        let description = Some(NodeDescription { hostname: large(), ..Default::default() });
        let session = SessionRequest { description, ..Default::default() };
        assert_too_large("a node's description", DispatcherClient::new(node).session(session).await);
        let stranger = anonymous(mine.current().root(), h1).await;
        assert_too_large(
            "a stranger's request",
            NodeCaClient::new(stranger).issue_node_certificate(csr()).await,
        );
        let annotations = Some(Annotations { name: large(), ..Default::default() });
        let spec = Some(NetworkSpec { annotations, ..Default::default() });
        let create = CreateNetworkRequest { spec };
        assert_too_large("a client's request", ControlClient::new(local(h1)).create_network(create).await);
    });
    let grown = e2e::resident_kib(h1.pid()).unwrap().saturating_sub(before);
    assert!(grown < MOST_GROWTH_KIB, "{grown} KiB");
    h1.create_network("afterwards", "10.0.9.0/24");
    h1.wait_status("h2", "Ready", TIMEOUT);
}

#[test]
fn certificate_requests_with_unsupported_keys_are_refused() {
    let lab = Lab::swarm("unsupported keys", 1, 1);
    let (h1, h2) = (lab.host(1), lab.host(2));
    let mine = credentials(h2);
    let token = h1.token("worker");
    let kinds = [
        ("rsa", "-newkey rsa:2048"),
        ("p384", "-newkey ec -pkeyopt ec_paramgen_curve:P-384"),
        ("k1", "-newkey ec -pkeyopt ec_paramgen_curve:secp256k1"),
        ("ed25519", "-newkey ed25519"),
    ];
    let nodes = h1.nodes().len();
    for (name, kind) in kinds {
        let file = h2.folder().join(name).display().to_string();
        h2.sh(&format!("openssl req -new {kind} -nodes -subj /CN=x -keyout {file}.key -out {file}.csr")).ok();
        let csr = fs::read(format!("{file}.csr")).unwrap();
        let refused = run_on(h2, async {
            let node = channel(&mine, h1);
            let renewal = IssueNodeCertificateRequest { csr: csr.clone(), ..Default::default() };
            let joining = IssueNodeCertificateRequest { csr, token: token.clone(), ..Default::default() };
            [
                NodeCaClient::new(node).issue_node_certificate(renewal).await.unwrap_err(),
                NodeCaClient::new(anonymous(mine.current().root(), h1).await)
                    .issue_node_certificate(joining)
                    .await
                    .unwrap_err(),
            ]
        });
        for status in refused {
            assert_eq!(status.code(), Code::InvalidArgument, "{name}: {status:?}");
            assert!(status.message().contains("is not on the curve P-256"), "{name}: {status:?}");
        }
    }
    assert_eq!(h1.nodes().len(), nodes);
}

/// Opens a connection that sends nothing, or only the beginning of a handshake.
async fn half_open(to: SocketAddr, begins: bool) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(to).await?;
    if begins {
        // The header of a TLS record, and the first of the 512 bytes that it announces.
        stream.write_all(&[0x16, 3, 1, 2, 0, 1]).await?;
    }
    Ok(stream)
}

/// Opens all connections, and replaces those that the manager closes, until `done`.
async fn hold_connections(to: SocketAddr, begun: &AtomicBool, done: &AtomicBool) {
    let (mut opening, mut open) = (JoinSet::new(), Vec::new());
    let open_one = |opening: &mut JoinSet<_>, number: usize| {
        opening.spawn(half_open(to, number.is_multiple_of(2)));
    };
    (0..2 * HALF_OPEN).for_each(|number| open_one(&mut opening, number));
    let mut opened = 0;
    while !done.load(Ordering::Relaxed) {
        match opening.join_next().await {
            Some(Ok(Ok(stream))) => open.push(stream),
            _ => tokio::task::yield_now().await,
        }
        opened += 1;
        if opened == 2 * HALF_OPEN {
            begun.store(true, Ordering::Relaxed);
        }
        if opened >= 2 * HALF_OPEN {
            // The oldest connection is replaced by a new one, so that their number stays the same.
            drop(open.swap_remove(opened % open.len()));
            open_one(&mut opening, opened);
        }
    }
}

#[test]
fn ten_thousand_half_open_connections_block_no_node_or_client() {
    let mut lab = Lab::swarm("half open connections", 1, 1);
    (0..2).for_each(|_| lab.add_host());
    let [h1, h2, h3, h4] = [1, 2, 3, 4].map(|number| lab.host(number));
    h4.start();
    let before = e2e::resident_kib(h1.pid()).unwrap();
    let (begun, done) = (AtomicBool::new(false), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let crowd = scope.spawn(|| run_on(h3, hold_connections(manager_addr(h1), &begun, &done)));
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            wait("ten thousand connections", TIMEOUT, || {
                begun.load(Ordering::Relaxed).then_some(()).ok_or("not yet")
            });
            let start = Instant::now();
            h4.join(&h1.token("worker"), h1).ok();
            h1.wait_nodes(3);
            h1.create_network("net", "10.0.9.0/24");
            start_service(&lab, "web", 3, "--replicas 3 --network net $IMG");
            assert_eq!(h1.node("h2").status, "Ready");
            // This is far below the timeouts of nodes and clients.
            assert!(start.elapsed() < Duration::from_secs(30), "{:?}", start.elapsed());
            eprintln!("a node joined and runs a task after {:?}", start.elapsed());
            let (grown, files) = (e2e::resident_kib(h1.pid()).unwrap(), e2e::open_files(h1.pid()));
            assert!(grown.saturating_sub(before) < MOST_GROWTH_KIB, "from {before} to {grown} KiB");
            assert!(files < 1_500, "{files} open files");
        }));
        done.store(true, Ordering::Relaxed);
        crowd.join().unwrap();
        outcome.unwrap();
    });
    assert_eq!(h2.sh("swarmctl info").ok().matches("Error").count(), 0);
}

#[test]
fn a_clock_that_is_a_year_off_is_reported_on_both_nodes() {
    let mut lab = Lab::swarm("a clock that is a year off", 1, 1);
    lab.add_host();
    let [h1, h2, h3] = [1, 2, 3].map(|number| lab.host(number));
    let id = h1.node("h2").id;
    h2.kill();
    h2.launch_with_clock("+365d");
    wait("h2 to name its clock", TIMEOUT, || {
        let said = h2.sh("swarmctl info");
        if said.stdout.contains("unless this machine's clock is wrong") { Ok(()) } else { Err(said) }
    });
    wait("h1 to name it too", TIMEOUT, || {
        let said = h1.read_log();
        let named = said
            .lines()
            .any(|line| line.contains(&h2.addr().to_string()) && line.contains("compare the clocks of both"));
        if named { Ok(()) } else { Err("nothing in its log") }
    });
    h3.launch_with_clock("-365d");
    h3.wait_ready();
    let refused = h3.join(&h1.token("worker"), h1).refused();
    assert!(refused.contains("valid only from") && refused.contains("compare the clocks"), "{refused}");
    assert_eq!(h1.nodes().len(), 2, "no node was added");
    h1.create_network("meanwhile", "10.0.9.0/24");

    // With correct clocks both nodes work again.
    for host in [h2, h3] {
        host.kill();
        host.start();
    }
    h1.wait_status("h2", "Ready", TIMEOUT);
    assert_eq!(h1.node("h2").id, id);
    h3.join(&h1.token("worker"), h1).ok();
    h1.wait_nodes(3);
}
