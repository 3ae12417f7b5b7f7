//! A connected socket of any kind to the destination. All calls block.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use proto::log_driver::{Address, Endpoint, Protocol, Remote};
use rustls::ClientConnection;

use super::tls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for an acknowledgement, unless the options have another.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The wait for a TLS server to refuse the client's certificate, or to confirm the end.
const TLS_ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// Firewalls forget a silent connection, and the lines that are then written to it are lost.
const KEEPALIVE_SECONDS: u32 = 15;
/// Limits the reads of data that the destination has sent unasked, before each message.
const MAX_UNASKED_READS: usize = 16;

pub(super) struct Connection {
    socket: File,
    kind: Kind,
    opened: Instant,
}

enum Kind {
    Datagrams,
    Stream,
    Tls(Box<ClientConnection>),
}

impl Connection {
    pub(super) fn open(remote: &Remote) -> io::Result<Self> {
        let (socket, kind): (OwnedFd, _) = match &remote.address {
            Address::Udp(endpoint) => (first(endpoint, udp)?.into(), Kind::Datagrams),
            Address::Tcp(endpoint) => (first(endpoint, tcp)?.into(), Kind::Stream),
            Address::Tls(endpoint) => {
                let mut socket = first(endpoint, tcp)?;
                let session = handshake(remote, endpoint, &mut socket)?;
                (socket.into(), Kind::Tls(Box::new(session)))
            }
            Address::Unixgram(path) => (unixgram(path)?.into(), Kind::Datagrams),
            Address::Unix(path) => match UnixStream::connect(path) {
                // `/dev/log` is usually a socket for datagrams.
                Err(error)
                    if error.raw_os_error() == Some(Errno::EPROTOTYPE as i32)
                        && matches!(remote.protocol, Protocol::Syslog { .. }) =>
                {
                    (unixgram(path)?.into(), Kind::Datagrams)
                }
                connected => (connected?.into(), Kind::Stream),
            },
        };
        let read_timeout = remote.read_timeout.unwrap_or(READ_TIMEOUT);
        let socket = with_timeouts(socket, read_timeout, remote.write_timeout)?;
        Ok(Self { socket: socket.into(), kind, opened: Instant::now() })
    }

    pub(super) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    pub(super) fn is_stream(&self) -> bool {
        !matches!(self.kind, Kind::Datagrams)
    }

    pub(super) fn descriptor(&self) -> RawFd {
        self.socket.as_raw_fd()
    }

    /// Returns `None` if the destination has closed the connection. The next write would succeed all the same, and be lost.
    pub(super) fn if_open(mut self) -> Option<Self> {
        for _ in 0..MAX_UNASKED_READS {
            match (self.peek(), &mut self.kind) {
                (_, Kind::Datagrams) | (Err(Errno::EAGAIN), _) => break,
                (Ok(0) | Err(_), _) => return None,
                (Ok(_), Kind::Stream) => _ = self.socket.read(&mut [0; 512]).ok()?,
                (Ok(_), Kind::Tls(session)) => {
                    session.read_tls(&mut self.socket).ok()?;
                    session.process_new_packets().ok().filter(|state| !state.peer_has_closed())?;
                }
            }
        }
        Some(self)
    }

    /// Sends one datagram, or all bytes over a stream.
    pub(super) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Kind::Tls(session) = &mut self.kind {
            let mut stream = rustls::Stream::new(&mut **session, &mut self.socket);
            return stream.write_all(bytes).and_then(|()| stream.flush());
        }
        self.socket.write_all(bytes)?;
        // A port without a listener on this machine refuses a datagram at once.
        match !self.is_stream() && self.peek() == Err(Errno::ECONNREFUSED) {
            true => Err(Errno::ECONNREFUSED.into()),
            false => Ok(()),
        }
    }

    /// A socket that is closed with unread data is reset, which may discard the last lines. TLS servers send such data.
    pub(super) fn close(self) {
        let Kind::Tls(mut session) = self.kind else { return };
        let mut socket = TcpStream::from(OwnedFd::from(self.socket));
        session.send_close_notify();
        if socket
            .set_read_timeout(Some(TLS_ANSWER_TIMEOUT))
            .and_then(|()| session.write_tls(&mut socket))
            .is_ok()
        {
            let _ = io::copy(&mut socket.take(64 << 10), &mut io::sink());
        }
    }

    fn peek(&self) -> nix::Result<usize> {
        recv(self.descriptor(), &mut [0], MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT)
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.kind {
            Kind::Tls(session) => rustls::Stream::new(&mut **session, &mut self.socket).read(buffer),
            _ => self.socket.read(buffer),
        }
    }
}

/// Tries each address of the host.
fn first<T>(endpoint: &Endpoint, connect: fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    let mut addresses = Vec::from_iter((endpoint.host.as_str(), endpoint.port).to_socket_addrs()?);
    // UDP cannot tell which address has a listener, and most listen on IPv4.
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let none = Err(io::Error::other("the host has no address"));
    addresses.into_iter().fold(none, |found, address| found.or_else(|_| connect(address)))
}

fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.connect(address).map(|()| socket)
}

fn tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
    setsockopt(&socket, sockopt::KeepAlive, &true)?;
    setsockopt(&socket, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
    setsockopt(&socket, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
    Ok(socket)
}

fn unixgram(path: &Path) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path).map(|()| socket)
}

/// The options of these timeouts are the same for all kinds of sockets.
fn with_timeouts(socket: OwnedFd, read: Duration, write: Option<Duration>) -> io::Result<OwnedFd> {
    let socket = UnixStream::from(socket);
    socket.set_read_timeout(Some(read))?;
    socket.set_write_timeout(write)?;
    Ok(socket.into())
}

/// The files of the certificates are read each time, so that renewed ones are used.
fn handshake(remote: &Remote, endpoint: &Endpoint, socket: &mut TcpStream) -> io::Result<ClientConnection> {
    let name = endpoint.host.clone().try_into().map_err(io::Error::other)?;
    let mut session = ClientConnection::new(tls::config(&remote.tls)?, name).map_err(io::Error::other)?;
    socket.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    while session.is_handshaking() {
        session.complete_io(socket)?;
    }
    // In TLS 1.3 a server refuses a client after the handshake, when lines would be on their way already.
    socket.set_read_timeout(Some(TLS_ANSWER_TIMEOUT))?;
    if session.read_tls(socket).is_ok() {
        session.process_new_packets().map_err(io::Error::other)?;
    }
    Ok(session)
}
