//! Connects to a TCP port from inside a container's network namespace, which no firewall or policy stands before.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use tokio::net::{TcpSocket, TcpStream};

use super::{Error, Processes, Target};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

impl Processes {
    /// Tries the loopback addresses, and then the container's others, since a program may listen on only one.
    pub async fn connect(&self, target: &Target, port: u16) -> Result<TcpStream, Error> {
        target.check_running()?;
        target.check_not_paused()?;

        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connect(target.pid, port)).await;
        connected.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|source| match source.kind() {
            ErrorKind::ConnectionRefused => Error::NoListener { port },
            _ => Error::Port { port, source },
        })
    }
}

async fn connect(pid: u32, port: u16) -> io::Result<TcpStream> {
    let namespace = File::open(format!("/proc/{pid}/ns/net"))?;

    for address in netdriver::run_in_namespace(Some(&namespace), own_addresses).await?? {
        let new_socket = if address.is_ipv4() { TcpSocket::new_v4 } else { TcpSocket::new_v6 };
        let socket = netdriver::run_in_namespace(Some(&namespace), new_socket).await??;

        if let Ok(stream) = socket.connect(SocketAddr::new(address, port)).await {
            stream.set_nodelay(true)?;
            return Ok(stream);
        }
    }
    Err(ErrorKind::ConnectionRefused.into())
}

/// The addresses in the namespace of the calling thread, with the usual ones first.
fn own_addresses() -> io::Result<Vec<IpAddr>> {
    let mut addresses = Vec::from_iter(getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        v4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
    }));

    addresses.sort_by_key(|address| (*address != Ipv4Addr::LOCALHOST, *address != Ipv6Addr::LOCALHOST));
    Ok(addresses)
}
