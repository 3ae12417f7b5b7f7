//! Pings the probe addresses of peers, and hears their pings and answers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use ethernet::wireguard::probe_address;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::net::UdpSocket;

use crate::name;

/// ICMP types (RFC 792).
const ECHO_REQUEST: u8 = 8;
const ECHO_REPLY: u8 = 0;
/// Type, code and checksum. Identifier and sequence number are zero: the tunnel proves who has sent a message.
const HEADER_BYTES: usize = 8;
const IP_HEADER_BYTES: usize = 20;
/// The kernel takes about a kilobyte for each answer, and all peers may answer at once.
const BUFFER_BYTES: usize = 2 << 20;

/// Each has the probe address of the sender.
#[derive(Debug, Clone, Copy)]
pub enum Heard {
    Request(Ipv4Addr),
    Reply(Ipv4Addr),
}

/// A raw socket. `UdpSocket` only lends it its methods for datagrams.
pub struct Probes(UdpSocket);

impl Probes {
    /// Opens the socket in the namespace of the calling thread. It is deaf once the device has been replaced.
    pub fn open() -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4))?;
        socket.bind_device(Some(name::WIREGUARD.as_bytes()))?;
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES)?;
        setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES)?;
        UdpSocket::from_std(socket.into()).map(Self)
    }

    /// A probe that cannot be sent counts as lost.
    pub fn send(&self, peer: Ipv4Addr) {
        let mut request = [0; HEADER_BYTES];
        request[0] = ECHO_REQUEST;
        let checksum = ethernet::internet_checksum(&request);
        request[2..4].copy_from_slice(&checksum.to_be_bytes());
        let _ = SockRef::from(&self.0).send_to(&request, &SocketAddrV4::new(probe_address(peer), 0).into());
    }

    pub async fn receive(&self) -> io::Result<Heard> {
        loop {
            let mut packet = [u8::MAX; IP_HEADER_BYTES + HEADER_BYTES];
            let (_, from) = self.0.recv_from(&mut packet).await?;
            match (from.ip(), packet[IP_HEADER_BYTES]) {
                (IpAddr::V4(from), ECHO_REQUEST) => return Ok(Heard::Request(from)),
                (IpAddr::V4(from), ECHO_REPLY) => return Ok(Heard::Reply(from)),
                _ => {}
            }
        }
    }
}
