//! Sends ICMP echo requests (RFC 792, RFC 4443) and collects the answers, without ever waiting.

use std::io;
use std::net::{IpAddr, UdpSocket};

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

/// Pings the machines of nodes.
pub trait Ping: Send + Sync + 'static {
    /// Returns false if the request could not be sent, so that a missing answer says nothing about the machine.
    fn send(&self, to: IpAddr) -> bool;
    /// Returns the addresses that have answered since the last call.
    fn answers(&self) -> Vec<IpAddr>;
}

/// Pings nothing: nodes are judged by their heartbeats alone.
#[cfg(any(test, feature = "fake"))]
pub struct NoPing;

#[cfg(any(test, feature = "fake"))]
impl Ping for NoPing {
    fn send(&self, _: IpAddr) -> bool {
        false
    }

    fn answers(&self) -> Vec<IpAddr> {
        Vec::new()
    }
}

/// The types of an echo request and of its reply.
const ECHO_V4: (u8, u8) = (8, 0);
const ECHO_V6: (u8, u8) = (128, 129);

/// The size of each buffer of a socket. It has room for the packets of ten thousand nodes.
const BUFFER_BYTES: usize = 4 << 20;
/// The most packets that are read at a time, so that a flood of them cannot hold up the manager.
const MAX_PACKETS: usize = 1 << 14;

/// An echo message: type, code, checksum, and the token as identifier, sequence number and data.
type Message = [u8; 16];

/// Pings over raw sockets. `UdpSocket` only lends them its methods for datagrams.
pub struct Icmp {
    v4: Option<UdpSocket>,
    v6: Option<UdpSocket>,
    /// Random bytes that tell the answers to this process from all other packets that a raw socket receives.
    token: [u8; 12],
}

impl Icmp {
    /// Opens a socket for each address family that this machine has.
    pub fn open() -> Self {
        let v4 = raw_socket(AddressFamily::Inet, SockProtocol::Icmp);
        if let Err(error) = &v4 {
            tracing::warn!(%error, "cannot send pings: the tasks of a dead machine are replaced later");
        }
        let v6 = raw_socket(AddressFamily::Inet6, SockProtocol::IcmpV6);
        Self { v4: v4.ok(), v6: v6.ok(), token: rand::random() }
    }

    /// The kernel replaces the checksum for IPv6, where it covers the addresses too.
    fn request(&self, kind: u8) -> Message {
        let mut message = Message::default();
        message[0] = kind;
        message[4..].copy_from_slice(&self.token);
        let checksum = ethernet::internet_checksum(&message);
        message[2..4].copy_from_slice(&checksum.to_be_bytes());
        message
    }

    fn receive(&self, socket: &UdpSocket, reply: u8) -> Vec<IpAddr> {
        // An IPv4 packet comes with its header, which has 60 bytes at most.
        let mut packet = [0; 60 + size_of::<Message>()];
        let received = std::iter::from_fn(|| {
            let (length, from) = socket.recv_from(&mut packet).ok()?;
            let message: Option<&Message> = packet[..length].last_chunk();
            let is_answer = message.is_some_and(|message| message[0] == reply && message[4..] == self.token);
            Some(is_answer.then_some(from.ip()))
        });
        received.take(MAX_PACKETS).flatten().collect()
    }
}

impl Ping for Icmp {
    fn send(&self, to: IpAddr) -> bool {
        let (socket, (request, _)) = if to.is_ipv4() { (&self.v4, ECHO_V4) } else { (&self.v6, ECHO_V6) };
        socket.as_ref().is_some_and(|socket| socket.send_to(&self.request(request), (to, 0)).is_ok())
    }

    fn answers(&self) -> Vec<IpAddr> {
        let v4 = self.v4.iter().flat_map(|socket| self.receive(socket, ECHO_V4.1));
        v4.chain(self.v6.iter().flat_map(|socket| self.receive(socket, ECHO_V6.1))).collect()
    }
}

fn raw_socket(family: AddressFamily, protocol: SockProtocol) -> io::Result<UdpSocket> {
    let socket = socket(family, SockType::Raw, SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC, protocol)?;
    userns::enlarge_buffers(&socket, BUFFER_BYTES)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};
    use std::time::{Duration, Instant};

    use nix::sched::{CloneFlags, unshare};

    use super::*;

    #[test]
    fn only_the_sender_gets_the_answer_in_either_family() {
        unshare(CloneFlags::CLONE_NEWNET).unwrap();
        assert!(
            std::process::Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success()
        );
        let (sender, other) = (Icmp::open(), Icmp::open());
        for address in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
            let deadline = Instant::now() + Duration::from_secs(10);
            while !(sender.send(address) && sender.answers().contains(&address)) {
                assert!(Instant::now() < deadline, "{address} does not answer");
            }
            assert!(other.answers().is_empty());
        }
        assert!(!sender.send([192, 0, 2, 1].into()), "there is no route");
    }
}
