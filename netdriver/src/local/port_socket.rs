//! The socket that holds a published port of a bridge, so that no program binds a port whose connections it would not get.
//!
//! The kernel translates most connections before they reach the socket. The socket relays the others: those between the
//! address families, those to `::1`, and those from a bridge whose sandboxes must not reach each other.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use nix::errno::Errno;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::sleep;

use super::PortForward;
use crate::error::Error;
use crate::netdriver::Netdriver;
use crate::ports::relay::{MAX_CONNECTIONS, PAUSE, receive, relay_replies, tcp_socket, udp_socket};
use crate::ports::{Port, Transport, programs};
use crate::{netns, sockets};

const BACKLOG: i32 = 1024;

/// Dropping it frees the port.
#[derive(Debug)]
pub struct PortSocket {
    bound: Bound,
    host: Option<File>,
}

#[derive(Debug)]
enum Bound {
    Tcp(TcpListener),
    Udp(UdpSocket),
    /// None if the kernel has no SCTP sockets. It can translate the protocol all the same.
    Sctp(#[allow(dead_code, reason = "only holds the port")] Option<Socket>),
}

impl Netdriver {
    /// Fails with [`Error::PortTaken`] if a program has the port.
    pub async fn bind_port(&self, port: PortForward) -> Result<PortSocket, Error> {
        let failed = |cause: io::Error| Error::Ports { cause: format!("{port}: {cause}") };
        let host = self.config.host_netns.as_ref().map(File::open).transpose().map_err(failed)?;
        let bind = move || match bind(port) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(Err(program_on(port))),
            bound => bound.map(Ok),
        };
        let bound = netns::run_in(host.as_ref(), bind).await.and_then(|bound| bound).map_err(failed)?;
        let unknown = || "a program of this host".to_owned();
        let bound =
            bound.map_err(|program| Error::PortTaken { port, holder: program.unwrap_or_else(unknown) })?;
        Ok(PortSocket { bound, host })
    }

    /// Returns whether the host has the port, on the same addresses, for the mesh or for a task in host mode.
    pub fn is_published_for_tasks(&self, port: PortForward) -> bool {
        let (served, address) = (self.served_ports.borrow(), port.host_address);
        let mut frontends = served.frontends(Port { number: port.host_port, transport: port.protocol });
        frontends.any(|frontend| {
            frontend.restriction.host_ip.is_none_or(|net| address.is_unspecified() || net.contains(&address))
        })
    }
}

fn bind(port: PortForward) -> io::Result<Bound> {
    let open = |kind| {
        let protocol = Protocol::from(i32::from(port.protocol.number()));
        let socket = Socket::new(Domain::for_address(port.on_host()), kind, Some(protocol))?;
        if port.host_address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        // Connections that are about to end must not hold a TCP port. With UDP the option would share the port.
        socket.set_reuse_address(port.protocol == Transport::Tcp)?;
        socket.set_nonblocking(true)?;
        socket.bind(&port.on_host().into())?;
        io::Result::Ok(socket)
    };
    let unsupported = [Errno::EPROTONOSUPPORT, Errno::ESOCKTNOSUPPORT].map(|errno| Some(errno as i32));
    Ok(match port.protocol {
        Transport::Tcp => {
            let socket = open(Type::STREAM)?;
            socket.listen(BACKLOG)?;
            Bound::Tcp(TcpListener::from_std(socket.into())?)
        }
        Transport::Udp => Bound::Udp(UdpSocket::from_std(open(Type::DGRAM)?.into())?),
        Transport::Sctp => match open(Type::STREAM) {
            Err(error) if unsupported.contains(&error.raw_os_error()) => Bound::Sctp(None),
            socket => Bound::Sctp(Some(socket?)),
        },
    })
}

fn program_on(port: PortForward) -> Option<String> {
    let all = port.host_address.is_unspecified();
    let mut listeners = sockets::listeners(port.protocol).into_iter();
    let listener = listeners.find(|listener| {
        listener.local.port() == port.host_port
            && programs::address(listener).is_none_or(|address| all || address == port.host_address)
    })?;
    sockets::program_with_socket(listener.inode)
}

impl PortSocket {
    /// Relays to `target` until the future is dropped.
    pub async fn relay(self, target: SocketAddr) {
        match &self.bound {
            Bound::Tcp(listener) => self.relay_tcp(listener, target).await,
            Bound::Udp(socket) => self.relay_udp(socket, target).await,
            Bound::Sctp(_) => std::future::pending().await,
        }
    }

    async fn relay_tcp(&self, listener: &TcpListener, target: SocketAddr) {
        let mut connections = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((client, _)) => connections.push(self.relay_connection(client, target)),
                    Err(_) => sleep(PAUSE).await,
                },
                Some(()) = connections.next() => {}
            }
        }
    }

    async fn relay_connection(&self, mut client: TcpStream, target: SocketAddr) {
        let relayed = async {
            let socket = netns::run_in(self.host.as_ref(), move || tcp_socket(target.ip())).await??;
            let mut program = socket.connect(target).await?;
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

    async fn relay_udp(&self, socket: &UdpSocket, target: SocketAddr) {
        let mut flows: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
        let mut replies = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(peer) = replies.next() => drop(flows.remove(&peer)),
                received = receive(socket) => {
                    let Ok((datagram, peer)) = received else { continue };
                    if !flows.contains_key(&peer) && flows.len() < MAX_CONNECTIONS && let Ok(flow) = self.open_flow(target).await {
                        replies.push(relay_replies(Arc::clone(&flow), socket, peer));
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

    async fn open_flow(&self, target: SocketAddr) -> io::Result<Arc<UdpSocket>> {
        let any: IpAddr =
            if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let open = move || udp_socket(SocketAddr::new(any, 0), Some(target));
        netns::run_in(self.host.as_ref(), open).await?.map(Arc::new)
    }
}
