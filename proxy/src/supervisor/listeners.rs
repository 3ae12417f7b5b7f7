//! Binds the proxy's ports, unless a program of the host has them.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use proto::model::{HTTP_PORT, HTTPS_PORT};
use socket2::{Domain, Socket, TcpKeepalive, Type};

pub const PORTS: [u16; 2] = [HTTP_PORT, HTTPS_PORT];

const BACKLOG: i32 = 4096;

/// The kernel closes the connection of a client that has vanished, or has read nothing, for this long.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(120);

/// A program that only restarts gets its port back, because the port must have been free for this long.
const RESTART_GRACE: Duration = Duration::from_secs(8);

#[derive(Default)]
pub struct Listeners {
    bound: Vec<TcpListener>,
    /// The ports of other programs, with the time at which they were last seen in use.
    taken: BTreeMap<u16, Instant>,
}

impl Listeners {
    pub fn new(bound: Vec<TcpListener>) -> Self {
        Self { bound, taken: BTreeMap::new() }
    }

    pub fn taken(&self) -> Vec<u16> {
        self.taken.keys().copied().collect()
    }

    pub fn ensure(&mut self) -> io::Result<&[TcpListener]> {
        for port in PORTS {
            if self.bound.iter().any(|listener| listener.local_addr().is_ok_and(|own| own.port() == port)) {
                continue;
            }
            match bind(port) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    _ = self.taken.insert(port, Instant::now());
                }
                Ok(_) if self.taken.get(&port).is_some_and(|seen| seen.elapsed() < RESTART_GRACE) => {}
                socket => {
                    self.bound.push(listen(socket?)?);
                    self.taken.remove(&port);
                }
            }
        }
        Ok(&self.bound)
    }
}

/// One socket serves both address families, if the kernel has IPv6.
fn bind(port: u16) -> io::Result<Socket> {
    let (socket, any) = match Socket::new(Domain::IPV6, Type::STREAM, None) {
        Ok(socket) => {
            socket.set_only_v6(false)?;
            (socket, IpAddr::from(Ipv6Addr::UNSPECIFIED))
        }
        Err(_) => (Socket::new(Domain::IPV4, Type::STREAM, None)?, Ipv4Addr::UNSPECIFIED.into()),
    };
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::new(any, port).into())?;
    Ok(socket)
}

/// Accepted connections inherit the TCP options.
fn listen(socket: Socket) -> io::Result<TcpListener> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(CLIENT_TIMEOUT / 2).with_interval(CLIENT_TIMEOUT / 8),
    )?;
    socket.set_tcp_user_timeout(Some(CLIENT_TIMEOUT))?;
    socket.set_nonblocking(true)?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
