//! Sends packets, and tells whether they pass.
//!
//! Each outcome has its own function: a packet that should pass gets all the time that a busy machine needs,
//! while a short silence counts as a drop.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

const TIMEOUT: Duration = Duration::from_secs(20);
const SILENCE: Duration = Duration::from_millis(200);

/// A socket for both address families, in the namespace of the calling thread.
pub fn tcp_socket() -> Socket {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

pub fn listen(socket: Socket, port: u16) -> TcpListener {
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into()).unwrap();
    socket.listen(128).unwrap();
    socket.into()
}

#[track_caller]
pub fn connect(from: Socket, to: IpAddr, port: u16) -> TcpStream {
    try_connect(from, to, port, TIMEOUT).unwrap()
}

pub fn connects(from: Socket, to: IpAddr, port: u16) -> bool {
    try_connect(from, to, port, SILENCE).is_ok()
}

/// Returns true only if nothing answers, not even with a refusal.
pub fn is_unanswered(from: Socket, to: IpAddr, port: u16) -> bool {
    try_connect(from, to, port, SILENCE).is_err_and(|error| error.kind() == ErrorKind::TimedOut)
}

fn try_connect(from: Socket, to: IpAddr, port: u16, timeout: Duration) -> std::io::Result<TcpStream> {
    let to = match to {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    };
    from.connect_timeout(&SocketAddr::from((to, port)).into(), timeout)?;
    Ok(from.into())
}

pub struct Datagram<'a> {
    pub from: &'a UdpSocket,
    pub to: &'a UdpSocket,
    pub destination: IpAddr,
    pub bytes: usize,
}

pub fn datagram<'a>(from: &'a UdpSocket, to: &'a UdpSocket) -> Datagram<'a> {
    Datagram { from, to, destination: to.local_addr().unwrap().ip(), bytes: 4 }
}

impl Datagram<'_> {
    pub fn arrives(&self) -> bool {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if !self.is_dropped() {
                return true;
            }
        }
        false
    }

    pub fn is_dropped(&self) -> bool {
        // Datagrams are numbered, so that a late one is not mistaken for the next.
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let mut payload = number.to_vec();
        payload.resize(self.bytes, 0);
        self.from.send_to(&payload, (self.destination, self.to.local_addr().unwrap().port())).unwrap();

        let mut received = [0; 4];
        self.to.set_read_timeout(Some(SILENCE)).unwrap();
        while self.to.recv(&mut received).is_ok() {
            if received == number {
                return false;
            }
        }
        true
    }
}
