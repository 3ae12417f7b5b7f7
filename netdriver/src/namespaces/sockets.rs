//! Opens sockets in sandboxes, for name servers and probes that run outside of them.
//!
//! A socket keeps the namespace in which it was opened alive. The caller must therefore close the sockets of a sandbox
//! before the sandbox is removed.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use socket2::{Socket, Type};
use tokio::net::{TcpListener, TcpSocket, UdpSocket};

use crate::desired::RESOLVER_PORT;
use crate::kernel::netns;
use crate::key::SandboxKey;
use crate::namespaces::Namespaces;

/// The name server's address in each sandbox, the same as Docker's. All of 127.0.0.0/8 exists as soon as loopback is
/// up.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The sockets on which the name server of a sandbox listens.
#[derive(Debug)]
pub struct ResolverSockets {
    pub udp: UdpSocket,
    pub tcp: TcpListener,
}

impl ResolverSockets {
    /// For another process, which gets the sockets back with `try_from`.
    pub fn descriptors(&self) -> [BorrowedFd<'_>; 2] {
        [self.udp.as_fd(), self.tcp.as_fd()]
    }
}

/// The descriptors may come in any order.
impl TryFrom<Vec<OwnedFd>> for ResolverSockets {
    type Error = io::Error;

    fn try_from(descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let mismatch = || io::Error::other("expected one socket for UDP and one for TCP");
        let [first, second] =
            <[OwnedFd; 2]>::try_from(descriptors).map_err(|_| mismatch())?.map(Socket::from);
        let (udp, tcp) = match (first.r#type()?, second.r#type()?) {
            (Type::DGRAM, Type::STREAM) => (first, second),
            (Type::STREAM, Type::DGRAM) => (second, first),
            _ => return Err(mismatch()),
        };

        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        Ok(Self { udp: UdpSocket::from_std(udp.into())?, tcp: TcpListener::from_std(tcp.into())? })
    }
}

impl Namespaces {
    /// Listens on [`RESOLVER_PORT`] in the sandbox. Fails while other sockets do.
    pub async fn resolver_sockets(&self, key: &SandboxKey) -> io::Result<ResolverSockets> {
        let address = (RESOLVER, RESOLVER_PORT);
        let bind = move || {
            let udp = std::net::UdpSocket::bind(address)?;
            let tcp = std::net::TcpListener::bind(address)?;
            udp.set_nonblocking(true)?;
            tcp.set_nonblocking(true)?;
            Ok(ResolverSockets { udp: UdpSocket::from_std(udp)?, tcp: TcpListener::from_std(tcp)? })
        };
        self.run_in_sandbox(key, bind).await
    }

    /// Opens a UDP socket in the sandbox that is connected to `remote`.
    pub async fn udp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<UdpSocket> {
        let connect = move || {
            let any: IpAddr = match remote {
                SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let socket = std::net::UdpSocket::bind((any, 0))?;
            socket.connect(remote)?;
            socket.set_nonblocking(true)?;
            UdpSocket::from_std(socket)
        };
        self.run_in_sandbox(key, connect).await
    }

    /// Opens a TCP socket in the sandbox that can be connected to `remote`.
    pub async fn tcp_towards(&self, key: &SandboxKey, remote: SocketAddr) -> io::Result<TcpSocket> {
        let open = move || if remote.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
        self.run_in_sandbox(key, open).await
    }

    pub(crate) async fn run_in_sandbox<T: Send + 'static>(
        &self,
        key: &SandboxKey,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, format!("sandbox {key} does not exist"));
        let namespace = netns::open(&self.sandbox_path(key))?.ok_or_else(missing)?;
        netns::run_in(Some(&namespace), work).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pair_is_one_socket_of_each_protocol_in_any_order() {
        let udp = || OwnedFd::from(std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
        let tcp = || OwnedFd::from(std::net::TcpListener::bind("127.0.0.1:0").unwrap());

        for descriptors in [vec![udp(), tcp()], vec![tcp(), udp()]] {
            let pair = ResolverSockets::try_from(descriptors).unwrap();
            assert_eq!(socket2::SockRef::from(&pair.udp).r#type().unwrap(), Type::DGRAM);
        }
        for descriptors in [vec![udp()], vec![udp(), udp()], vec![udp(), tcp(), udp(), tcp()]] {
            ResolverSockets::try_from(descriptors).unwrap_err();
        }
    }
}
