//! Reads and deletes the connections that the kernel tracks in one namespace.

use std::net::SocketAddr;

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};
use nix::errno::Errno;

use super::address::{from_octets, octets};
use super::netlink::NetlinkError;
use super::netlink::attributes::{Attributes, find};
use super::nfnetlink::{BlockingSocket, CONNTRACK, Message};
use crate::family::Family;

/// Messages and attributes of linux/netfilter/nfnetlink_conntrack.h.
const GET: u16 = CONNTRACK | 1;
const DELETE: u16 = CONNTRACK | 2;
const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const ID: u16 = 12;
const ZONE: u16 = 18;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const PROTOCOL_NUMBER: u16 = 1;

/// The number of connections in the namespace of the calling thread.
const COUNT: &str = "/proc/sys/net/netfilter/nf_conntrack_count";

/// The attributes of one end of a tuple: its IPv4 address, its IPv6 address and its port.
type End = [u16; 3];
const SOURCE: End = [1, 3, 2];
const DESTINATION: End = [2, 4, 3];

/// The addresses that the packets of one direction have when they arrive. Protocols without ports have port 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tuple {
    pub source: SocketAddr,
    pub destination: SocketAddr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connection {
    pub protocol: u8,
    pub original: Tuple,
    pub reply: Tuple,
}

/// A connection with the attributes by which it can be deleted.
#[derive(Debug)]
pub struct Entry {
    pub connection: Connection,
    attributes: Vec<u8>,
}

/// Deletes the connections for which `is_stale` holds, and returns how many. The others are not kept in memory. The
/// calling thread must be in the socket's namespace.
pub fn delete_all(
    socket: &mut BlockingSocket,
    is_stale: impl Fn(&Connection) -> bool,
) -> Result<usize, NetlinkError> {
    // A dump walks the hash table that all namespaces share, which takes milliseconds even if this one has no entry.
    if std::fs::read(COUNT).is_ok_and(|count| count == b"0\n") {
        return Ok(0);
    }
    let dump = Message { kind: GET, flags: NLM_F_DUMP, family: 0, attributes: Attributes::default() };
    let stale = socket.request_only(&dump, |found| parse(found).as_ref().is_some_and(&is_stale))?;
    let mut deleted = 0;
    for entry in stale.into_iter().filter_map(Entry::new) {
        deleted += usize::from(entry.delete(socket)?);
    }
    Ok(deleted)
}

/// Finds the connection whose replies have these addresses.
pub fn find_by_reply(socket: &mut BlockingSocket, protocol: u8, reply: Tuple) -> Result<Entry, NetlinkError> {
    let family = Family::of(&reply.source.ip());
    let (mut addresses, mut ports) =
        (Attributes::default(), Attributes::default().bytes(PROTOCOL_NUMBER, &[protocol]));
    for ([v4, v6, port], address) in [(SOURCE, reply.source), (DESTINATION, reply.destination)] {
        addresses = addresses.bytes(if family == Family::V4 { v4 } else { v6 }, &octets(&address.ip()));
        ports = ports.bytes(port, &address.port().to_be_bytes());
    }
    let tuple = Attributes::default().nest(TUPLE_IP, &addresses).nest(TUPLE_PROTOCOL, &ports);
    let attributes = Attributes::default().nest(TUPLE_REPLY, &tuple);
    let found = socket.request(&Message { kind: GET, flags: 0, family: family.number(), attributes })?;
    Ok(found.into_iter().find_map(Entry::new).ok_or(Errno::ENOENT)?)
}

impl Entry {
    fn new(attributes: Vec<u8>) -> Option<Self> {
        Some(Self { connection: parse(&attributes)?, attributes })
    }

    /// Returns false if the connection has ended meanwhile.
    ///
    /// The request names the reply tuple, which contains the backend. If the client has reused its port since the entry
    /// was read, the new connection has the same original tuple, and usually the same id: the kernel derives the id from
    /// that tuple and the entry's memory address.
    pub fn delete(&self, socket: &mut BlockingSocket) -> Result<bool, NetlinkError> {
        const NESTED: u16 = 1 << 15;
        let mut attributes = Attributes::default();
        for (kind, flags) in [(TUPLE_REPLY, NESTED), (ID, 0), (ZONE, 0)] {
            if let Some(value) = find(&self.attributes, &[kind]) {
                attributes = attributes.bytes(kind | flags, value);
            }
        }
        let family = Family::of(&self.connection.original.source.ip()).number();
        match socket.request(&Message { kind: DELETE, flags: NLM_F_ACK, family, attributes }) {
            Ok(_) => Ok(true),
            Err(error) if error.errno() == Some(Errno::ENOENT) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn parse(attributes: &[u8]) -> Option<Connection> {
    let tuple = |kind| {
        let tuple = find(attributes, &[kind])?;
        Some(Tuple { source: end(tuple, SOURCE)?, destination: end(tuple, DESTINATION)? })
    };
    let protocol = *find(attributes, &[TUPLE_ORIGINAL, TUPLE_PROTOCOL, PROTOCOL_NUMBER])?.first()?;
    Some(Connection { protocol, original: tuple(TUPLE_ORIGINAL)?, reply: tuple(TUPLE_REPLY)? })
}

fn end(tuple: &[u8], [v4, v6, port]: End) -> Option<SocketAddr> {
    let address = [v4, v6].iter().find_map(|kind| from_octets(find(tuple, &[TUPLE_IP, *kind])?))?;
    let port = find(tuple, &[TUPLE_PROTOCOL, port]).and_then(<[u8]>::first_chunk);
    Some(SocketAddr::new(address, port.map_or(0, |port| u16::from_be_bytes(*port))))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::process::Command;

    use super::*;
    use crate::desired::Transport;
    use crate::kernel::{netns, nft};

    /// Connects to a virtual address that leads to `backend`. Returns the client's end and the server's.
    fn connect(listener: &TcpListener, backend: &str) -> (TcpStream, TcpStream) {
        let chain = format!("chain output {{ type nat hook output priority -100; dnat to {backend}; }}");
        nft::run_here(&format!("flush ruleset\ntable ip test {{\n{chain}\n}}\n")).unwrap();
        (TcpStream::connect("127.0.0.100:80").unwrap(), listener.accept().unwrap().0)
    }

    #[tokio::test]
    async fn deleting_an_entry_spares_a_later_connection_from_the_same_port() {
        let story = || {
            assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
            std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40000").unwrap();
            let listener = TcpListener::bind("0.0.0.0:80").unwrap();
            let mut socket = BlockingSocket::open_netfilter().unwrap();

            let (mut client, server) = connect(&listener, "127.0.0.2");
            let reply =
                Tuple { source: server.local_addr().unwrap(), destination: server.peer_addr().unwrap() };
            // The end that closes last releases its port at once.
            drop(server);
            assert_eq!(client.read(&mut [0]).unwrap(), 0);
            drop(client);
            let stale = find_by_reply(&mut socket, Transport::Tcp.number(), reply).unwrap();

            let (mut client, mut server) = connect(&listener, "127.0.0.3");
            assert!(!stale.delete(&mut socket).unwrap(), "the new connection was deleted");
            server.write_all(b"!").unwrap();
            assert_eq!(client.read(&mut [0]).unwrap(), 1);
        };
        netns::run_in(Some(&netns::create_unnamed().await.unwrap()), story).await.unwrap();
    }
}
