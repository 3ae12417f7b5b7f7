//! Finds out from `/proc` which sockets exist in a network namespace.
//!
//! `procfs` would read every connection of a busy host and knows no SCTP, so the socket tables are parsed here.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

use procfs::process::{FDTarget, Process, Stat, all_processes};

use super::address::from_octets;
use super::netns;
use crate::desired::Transport;

/// Limits the list of a task that listens on very many ports.
const MAX_LISTENERS: usize = 64;
/// The state `TCP_LISTEN` in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// A socket that waits for clients.
#[derive(Debug, PartialEq, Eq)]
pub struct Listener {
    pub local: SocketAddr,
    pub inode: u64,
    /// The user who has created the socket.
    pub uid: u32,
}

/// The sockets that wait for clients in the namespace of the calling thread. UDP sockets do unless they are connected.
pub fn listeners(transport: Transport) -> Vec<Listener> {
    if transport == Transport::Sctp {
        return lines("sctp/eps").flat_map(|line| parse_sctp(&line).unwrap_or_default()).collect();
    }
    let of_file = |file: String| {
        let sockets = lines(&file).filter_map(|line| parse(&line));
        // The kernel lists the listeners of TCP first, and a busy host has very many other sockets.
        let sockets = sockets.take_while(move |socket| socket.is_listening || transport != Transport::Tcp);
        sockets.filter(|socket| !socket.has_peer).map(|Socket { local, inode, uid, .. }| Listener {
            local,
            inode,
            uid,
        })
    };
    ["", "6"].into_iter().flat_map(|suffix| of_file(format!("{}{suffix}", transport.name()))).collect()
}

/// The lines of a file in `/proc/net`. A kernel without the protocol lacks the file.
fn lines(file: &str) -> impl Iterator<Item = String> + use<> {
    let file = File::open(format!("/proc/thread-self/net/{file}"));
    file.into_iter().flat_map(|file| BufReader::new(file).lines().map_while(Result::ok))
}

/// Parses a line of `/proc/net/sctp/eps`, which ends with the addresses of the socket. `None` unless it listens.
fn parse_sctp(line: &str) -> Option<Vec<Listener>> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, _, _, "10", _, port, uid, inode, ref addresses @ ..] = fields[..] else { return None };
    let port = port.parse().ok()?;
    let inode = inode.parse().ok()?;
    let uid = uid.parse().ok()?;
    let addresses = addresses.iter().filter_map(|address| address.trim_start_matches('*').parse().ok());
    Some(addresses.map(|address| Listener { local: SocketAddr::new(address, port), inode, uid }).collect())
}

/// The addresses on which TCP sockets listen in the namespace of the calling thread.
pub fn tcp_listeners() -> Vec<SocketAddr> {
    let mut found: Vec<SocketAddr> = listeners(Transport::Tcp).iter().map(|socket| socket.local).collect();
    found.sort();
    found.dedup();
    found.truncate(MAX_LISTENERS);
    found
}

/// The owner of a listening socket.
#[derive(Debug)]
pub enum PortHolder {
    /// The name and the process id.
    Process(String),
    /// The kernel itself, as for a VXLAN device, or a process that the caller cannot see.
    Unknown,
}

impl PortHolder {
    /// Looks in the namespace of the calling thread. `None` if the port is free.
    pub fn find(transport: Transport, port: u16) -> Option<Self> {
        let socket = listeners(transport).into_iter().find(|socket| socket.local.port() == port)?;
        Some(program_with_socket(socket.inode).map_or(Self::Unknown, Self::Process))
    }
}

/// Name and process id of the program that has a UDP port in `namespace`; `None` if it cannot be found.
pub async fn program_on_udp_port(namespace: Option<&File>, port: u16) -> Option<String> {
    let find = move || {
        let mut on_port = listeners(Transport::Udp).into_iter().filter(|socket| socket.local.port() == port);
        on_port.find_map(|socket| program_with_socket(socket.inode))
    };
    netns::run_in(namespace, find).await.ok()?
}

/// Name and process id of a program that has the socket. A program chooses its name, so it is made printable.
pub fn program_with_socket(inode: u64) -> Option<String> {
    let has_socket = |process: &Process| {
        let mut descriptors = process.fd().into_iter().flatten().flatten();
        descriptors.any(|descriptor| matches!(descriptor.target, FDTarget::Socket(found) if found == inode))
    };
    let Stat { pid, comm: name, .. } = all_processes().ok()?.flatten().find(has_socket)?.stat().ok()?;
    Some(format!("{} (PID {pid})", name.trim().replace(char::is_control, "?")))
}

#[derive(Debug, PartialEq, Eq)]
struct Socket {
    local: SocketAddr,
    is_listening: bool,
    has_peer: bool,
    inode: u64,
    uid: u32,
}

/// Parses a line of `/proc/net/tcp` or `/proc/net/udp`. Addresses are words of four bytes in the CPU's byte order.
fn parse(line: &str) -> Option<Socket> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (address, port) = fields.get(1)?.split_once(':')?;
    let words = address.as_bytes().chunks(8).map(|word| {
        let word = u32::from_str_radix(std::str::from_utf8(word).ok()?, 16).ok()?;
        Some(word.to_ne_bytes())
    });
    let octets = words.collect::<Option<Vec<[u8; 4]>>>()?.concat();
    let address: IpAddr = from_octets(&octets)?;
    Some(Socket {
        local: (address, u16::from_str_radix(port, 16).ok()?).into(),
        is_listening: *fields.get(3)? == LISTEN,
        has_peer: !fields.get(2)?.ends_with(":0000"),
        inode: fields.get(9)?.parse().ok()?,
        uid: fields.get(7)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listening_sockets_are_parsed() {
        let line = |local: &str, state: &str| {
            format!(
                "   0: {local} 00000000:0000 {state} 00000000:00000000 00:00000000 00000000    33        0 77 1 0 100 0 0 10 0"
            )
        };
        let socket = |local: &str, is_listening| {
            Some(Socket { local: local.parse().unwrap(), is_listening, has_peer: false, inode: 77, uid: 33 })
        };
        assert_eq!(parse(&line("0100007F:1F90", "0A")), socket("127.0.0.1:8080", true));
        assert_eq!(parse(&line("00000000000000000000000001000000:0050", "0A")), socket("[::1]:80", true));
        assert_eq!(parse(&line("0100007F:1F90", "01")), socket("127.0.0.1:8080", false));
        assert_eq!(parse("  sl  local_address rem_address   st tx_queue"), None);
    }
}
