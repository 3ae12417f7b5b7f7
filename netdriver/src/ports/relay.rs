//! Relays connections to a program that listens only in the other address family, which the kernel cannot translate.
//!
//! The task's table sends connections for which it has no socket to [`RELAY_PORT`]. The relay asks connection tracking for
//! the port that they were meant for, and connects to that on the task's address of the other family.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use nix::ifaddrs::getifaddrs;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

use super::Transport;
use crate::conntrack::{self, Tuple};
use crate::desired::SandboxKey;
use crate::netdriver::Netdriver;
use crate::nfnetlink::BlockingSocket;
use crate::{name, netns, sockets};

/// The port is outside of the range from which Linux gives ports to clients, like that of the resolver.
pub const RELAY_PORT: u16 = 61054;
/// The most connections, and the most UDP flows, on one address. Each takes file descriptors of this process.
pub const MAX_CONNECTIONS: usize = 1024;
/// The time without a reply after which a UDP flow gives up its socket, as connection tracking does by default.
const FLOW_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause after a client that could not be served. It limits the work that a flood causes.
pub const PAUSE: Duration = Duration::from_millis(10);
/// The longest time between two looks at a task that does not listen yet.
const MAX_LISTEN_POLL: Duration = Duration::from_secs(30);
const MAX_DATAGRAM_BYTES: usize = 1 << 16;

/// The relay on one address of a task.
struct Relay<'a> {
    namespace: &'a File,
    listen: SocketAddr,
    destination: IpAddr,
}

impl Netdriver {
    /// Relays for a sandbox with published ports until the future is dropped, which must happen before the sandbox is
    /// removed. Returns at once if the sandbox has only one address family.
    pub async fn relay(&self, key: &SandboxKey) -> io::Result<()> {
        let namespace = netns::open(&self.sandbox_path(key))?.ok_or(io::ErrorKind::NotFound)?;
        let addresses = netns::run_in(Some(&namespace), inbound_addresses).await??;
        let relays = addresses.iter().filter_map(|listen| {
            let destination = *addresses.iter().find(|other| other.is_ipv4() != listen.is_ipv4())?;
            let relay =
                Relay { namespace: &namespace, listen: SocketAddr::new(*listen, RELAY_PORT), destination };
            Some(async move { tokio::try_join!(relay.serve_tcp(), relay.serve_udp()) })
        });
        try_join_all(relays).await.map(drop)
    }
}

/// The addresses of the inbound interfaces, with those of the mesh first.
fn inbound_addresses() -> io::Result<Vec<IpAddr>> {
    let all: Vec<_> = getifaddrs()?.collect();
    let on =
        |name| all.iter().filter(move |found| found.interface_name == name).filter_map(|found| found.address);
    let addresses = on(name::MESH_INTERFACE).chain(on(name::HOST_INTERFACE)).filter_map(|address| {
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
    });
    Ok(addresses.collect())
}

impl Relay<'_> {
    async fn serve_tcp(&self) -> io::Result<()> {
        if self.listen.is_ipv4() && !self.has_ipv6_listener().await? {
            return Ok(());
        }
        let listen = self.listen;
        let bind = move || {
            let socket = tcp_socket(listen.ip())?;
            socket.set_reuseaddr(true)?;
            socket.bind(listen)?;
            socket.listen(1024)
        };
        let listener: TcpListener = netns::run_in(Some(self.namespace), bind).await??;
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((client, peer)) => connections.push(self.relay_connection(client, peer)),
                    Err(_) => sleep(PAUSE).await,
                },
                Some(()) = connections.next() => {}
            }
        }
    }

    /// Waits until the task listens, and returns whether it does so on an IPv6 port that IPv4 lacks. Programs seldom do,
    /// and without a relay an IPv4 client of a closed port is refused, as health checks expect.
    async fn has_ipv6_listener(&self) -> io::Result<bool> {
        let mut pause = Duration::from_millis(100);
        loop {
            sleep(pause).await;
            let mut listeners = netns::run_in(Some(self.namespace), sockets::tcp_listeners).await?;
            listeners.retain(|local| local.ip().is_unspecified());
            if !listeners.is_empty() {
                let has_ipv4 = |port| listeners.iter().any(|local| local.is_ipv4() && local.port() == port);
                return Ok(listeners.iter().any(|local| !has_ipv4(local.port())));
            }
            pause = MAX_LISTEN_POLL.min(pause * 3 / 2);
        }
    }

    async fn relay_connection(&self, mut client: TcpStream, peer: SocketAddr) {
        let (reply, destination) = (Tuple { source: self.listen, destination: peer }, self.destination);
        let prepare = move || {
            let mut netfilter = BlockingSocket::open_netfilter()?;
            let entry = conntrack::find_by_reply(&mut netfilter, Transport::Tcp.number(), reply);
            let entry = entry.map_err(|error| io::Error::other(error.to_string()))?;
            io::Result::Ok((entry.connection.original.destination.port(), tcp_socket(destination)?))
        };
        let relayed = async {
            let (port, socket) = netns::run_in(Some(self.namespace), prepare).await??;
            if port == RELAY_PORT {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let mut program = socket.connect(SocketAddr::new(destination, port)).await?;
            for stream in [&client, &program] {
                stream.set_nodelay(true)?;
                SockRef::from(stream).set_keepalive(true)?;
            }
            tokio::io::copy_bidirectional(&mut client, &mut program).await
        };
        if relayed.await.is_err() {
            // The client gets a reset, so that it does not take the end of the connection for that of the data.
            let _ = SockRef::from(&client).set_linger(Some(Duration::ZERO));
        }
    }

    async fn serve_udp(&self) -> io::Result<()> {
        let listen = self.listen;
        let socket = netns::run_in(Some(self.namespace), move || udp_socket(listen, None)).await??;
        let mut flows: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
        let mut replies = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(peer) = replies.next() => drop(flows.remove(&peer)),
                received = receive(&socket) => {
                    let Ok((datagram, peer)) = received else { continue };
                    if !flows.contains_key(&peer) && flows.len() < MAX_CONNECTIONS && let Some(flow) = self.open_flow(peer).await {
                        replies.push(relay_replies(Arc::clone(&flow), &socket, peer));
                        flows.insert(peer, flow);
                    }
                    // Datagrams may be lost, so there is nothing to do about an error.
                    if let Some(flow) = flows.get(&peer) {
                        let _ = flow.send(&datagram).await;
                    }
                }
            }
        }
    }

    /// Opens a socket towards the program. If that does not listen in the other family either, the flow is deleted from
    /// connection tracking, so that its next datagram is looked at anew.
    async fn open_flow(&self, peer: SocketAddr) -> Option<Arc<UdpSocket>> {
        let (reply, destination) = (Tuple { source: self.listen, destination: peer }, self.destination);
        let open = move || {
            let mut netfilter = BlockingSocket::open_netfilter().ok()?;
            let entry = conntrack::find_by_reply(&mut netfilter, Transport::Udp.number(), reply).ok()?;
            let program = SocketAddr::new(destination, entry.connection.original.destination.port());
            let mut listeners = sockets::listeners(Transport::Udp).into_iter().map(|listener| listener.local);
            let is_program = |local: SocketAddr| {
                local.port() == program.port()
                    && local.is_ipv4() == program.is_ipv4()
                    && local.ip().is_unspecified()
            };
            if listeners.any(is_program) {
                return udp_socket(SocketAddr::new(destination, 0), Some(program)).ok();
            }
            let _ = entry.delete(&mut netfilter);
            None
        };
        let flow = netns::run_in(Some(self.namespace), open).await.ok().flatten();
        if flow.is_none() {
            sleep(PAUSE).await;
        }
        flow.map(Arc::new)
    }
}

/// Sends the replies of a program to its client, whose address it returns when the flow has ended.
pub async fn relay_replies(flow: Arc<UdpSocket>, socket: &UdpSocket, peer: SocketAddr) -> SocketAddr {
    while let Ok(Ok((datagram, _))) = timeout(FLOW_TIMEOUT, receive(&flow)).await {
        let _ = socket.send_to(&datagram, peer).await;
    }
    peer
}

/// Allocates the buffer only when there is a datagram, since most sockets never get one.
pub async fn receive(socket: &UdpSocket) -> io::Result<(Vec<u8>, SocketAddr)> {
    socket.peek_sender().await?;
    let mut datagram = Vec::with_capacity(MAX_DATAGRAM_BYTES);
    let (_, sender) = socket.try_recv_buf_from(&mut datagram)?;
    Ok((datagram, sender))
}

pub fn tcp_socket(address: IpAddr) -> io::Result<TcpSocket> {
    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }
}

pub fn udp_socket(local: SocketAddr, remote: Option<SocketAddr>) -> io::Result<UdpSocket> {
    let socket = std::net::UdpSocket::bind(local)?;
    remote.map(|remote| socket.connect(remote)).transpose()?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}
