//! Relays connections to a program that listens only in the other address family, which the kernel cannot translate.
//!
//! The task's table sends connections for which it has no socket to [`RELAY_PORT`]. The relay asks connection tracking for
//! the port that they were meant for, and connects to that on the task's address of the other family.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::try_join_all;
use nix::ifaddrs::getifaddrs;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::sleep;

use super::proxy::{self, tcp_socket, udp_socket};
use crate::desired::Transport;
use crate::kernel::conntrack::{self, Tuple};
use crate::kernel::nfnetlink::BlockingSocket;
use crate::kernel::{netns, sockets};
use crate::key::SandboxKey;
use crate::name;
use crate::namespaces::Namespaces;

/// The port is outside of the range from which Linux gives ports to clients, like that of the resolver.
pub const RELAY_PORT: u16 = 61054;
/// The longest time between two looks at a task that does not listen yet.
const MAX_LISTEN_POLL: Duration = Duration::from_secs(30);

/// The relay on one address of a task.
struct Relay<'a> {
    namespace: &'a File,
    listen: SocketAddr,
    destination: IpAddr,
}

impl Namespaces {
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
    let addresses = on(name::MESH_INTERFACE).chain(on(name::HOST_INTERFACE));
    Ok(addresses.filter_map(|address| super::addresses::ip_of(&address)).collect())
}

/// The address at which a program takes connections for the port and the family of `wanted`. Programs on loopback
/// are only for the task itself.
fn find_program(transport: Transport, wanted: SocketAddr) -> Option<SocketAddr> {
    let mut listeners = sockets::listeners(transport).into_iter().map(|listener| listener.local);
    let local = listeners.find(|local| {
        local.port() == wanted.port()
            && local.is_ipv4() == wanted.is_ipv4()
            && !local.ip().to_canonical().is_loopback()
    })?;
    Some(if local.ip().is_unspecified() { wanted } else { local })
}

/// Returns whether a socket takes IPv4 clients on a TCP port. `/proc` does not tell whether an IPv6 socket does, but a bind fails then.
fn serves_ipv4(port: u16) -> bool {
    let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    // With this option, a program can still bind the port at the same moment.
    let bound = tcp_socket(any.ip()).and_then(|socket| socket.set_reuseaddr(true).and(socket.bind(any)));
    bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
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
        match proxy::serve_tcp(&listener, |peer| self.connect(peer)).await {}
    }

    /// Waits until the task listens, and returns whether it has a port only for IPv6. Programs seldom do,
    /// and without a relay an IPv4 client of a closed port is refused, as health checks expect.
    async fn has_ipv6_listener(&self) -> io::Result<bool> {
        let look = || {
            let mut listeners = sockets::tcp_listeners();
            listeners.retain(|local| local.ip().is_unspecified());
            let is_ipv6_only = |local: &SocketAddr| local.is_ipv6() && !serves_ipv4(local.port());
            (!listeners.is_empty()).then(|| listeners.iter().any(is_ipv6_only))
        };
        let mut pause = Duration::from_millis(100);
        loop {
            sleep(pause).await;
            if let Some(found) = netns::run_in(Some(self.namespace), look).await? {
                return Ok(found);
            }
            pause = MAX_LISTEN_POLL.min(pause * 3 / 2);
        }
    }

    async fn connect(&self, peer: SocketAddr) -> io::Result<TcpStream> {
        let (reply, destination) = (Tuple { source: self.listen, destination: peer }, self.destination);
        let prepare = move || {
            let mut netfilter = BlockingSocket::open_netfilter()?;
            let entry = conntrack::find_by_reply(&mut netfilter, Transport::Tcp.number(), reply);
            let entry = entry.map_err(|error| io::Error::other(error.to_string()))?;
            io::Result::Ok((entry.connection.original.destination.port(), tcp_socket(destination)?))
        };
        let (port, socket) = netns::run_in(Some(self.namespace), prepare).await??;
        if port == RELAY_PORT {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let program = SocketAddr::new(destination, port);
        match socket.connect(program).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.connect_elsewhere(program).await
            }
            connected => connected,
        }
    }

    /// Connects to a program that listens on just one other address of the task. Reading all sockets takes too long to do it first.
    async fn connect_elsewhere(&self, refused: SocketAddr) -> io::Result<TcpStream> {
        let prepare = move || {
            let program = find_program(Transport::Tcp, refused).ok_or(io::ErrorKind::ConnectionRefused)?;
            let socket = tcp_socket(refused.ip())?;
            socket.bind(SocketAddr::new(refused.ip(), 0))?;
            io::Result::Ok((program, socket))
        };
        let (program, socket) = netns::run_in(Some(self.namespace), prepare).await??;
        socket.connect(program).await
    }

    async fn serve_udp(&self) -> io::Result<()> {
        let listen = self.listen;
        let socket = netns::run_in(Some(self.namespace), move || udp_socket(listen, None)).await??;
        match proxy::serve_udp(&socket, |peer| self.open_flow(peer)).await {}
    }

    /// Opens a socket towards the program. If that does not listen in the other family either, the flow is deleted from
    /// connection tracking, so that its next datagram is looked at anew.
    async fn open_flow(&self, peer: SocketAddr) -> Option<UdpSocket> {
        let (reply, destination) = (Tuple { source: self.listen, destination: peer }, self.destination);
        let open = move || {
            let mut netfilter = BlockingSocket::open_netfilter().ok()?;
            let entry = conntrack::find_by_reply(&mut netfilter, Transport::Udp.number(), reply).ok()?;
            let program = SocketAddr::new(destination, entry.connection.original.destination.port());
            if let Some(program) = find_program(Transport::Udp, program) {
                return udp_socket(SocketAddr::new(destination, 0), Some(program)).ok();
            }
            let _ = entry.delete(&mut netfilter);
            None
        };
        netns::run_in(Some(self.namespace), open).await.ok().flatten()
    }
}
