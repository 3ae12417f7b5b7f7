//! The socket that holds a published port of a bridge, so that no program binds a port whose connections it would not get.
//!
//! The kernel translates most connections before they reach the socket. The socket relays the others: those between the
//! address families, those to `::1`, and those from a bridge whose sandboxes must not reach each other.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::errno::Errno;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use crate::desired::{PortForward, Transport};
use crate::error::Error;
use crate::kernel::{netns, sockets};
use crate::namespaces::Namespaces;
use crate::ports::programs;
use crate::ports::proxy::{self, tcp_socket, udp_socket};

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

impl Namespaces {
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
            Bound::Tcp(listener) => match proxy::serve_tcp(listener, |_| self.connect(target)).await {},
            Bound::Udp(socket) => match proxy::serve_udp(socket, |_| self.open_flow(target)).await {},
            Bound::Sctp(_) => std::future::pending().await,
        }
    }

    async fn connect(&self, target: SocketAddr) -> io::Result<TcpStream> {
        let socket = netns::run_in(self.host.as_ref(), move || tcp_socket(target.ip())).await??;
        socket.connect(target).await
    }

    async fn open_flow(&self, target: SocketAddr) -> Option<UdpSocket> {
        let any: IpAddr =
            if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let open = move || udp_socket(SocketAddr::new(any, 0), Some(target));
        netns::run_in(self.host.as_ref(), open).await.ok()?.ok()
    }
}
