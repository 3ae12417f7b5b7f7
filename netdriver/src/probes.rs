//! The probes by which a node finds out whether a task of another node is alive: ICMP echoes, which the
//! kernel answers in the task's namespace. See `docs/internals/self-healing.md`.
//!
//! This module sends and receives them, and makes a sandbox ignore them. The caller decides when.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::sys::socket::{SockaddrIn6, recvfrom, setsockopt, sockopt};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use crate::family::Family;
use crate::kernel::netns;
use crate::kernel::nf_tables::builder::{FIRST_REGISTER, TRANSPORT_HEADER};
use crate::kernel::nf_tables::{self, Chain, Hook, INET, Rule, TableName, hook, priority};
use crate::key::{Netns, SandboxKey};
use crate::name;
use crate::namespaces::Namespaces;

/// The ICMP identifier of all probes. Those of traces have the highest bit set.
pub(crate) const IDENTIFIER: u16 = 0x5357;
/// A probe has no data, so it consists of the ICMP header (RFC 792, RFC 4443 section 4.1).
pub(crate) const ECHO_BYTES: usize = 8;
const IDENTIFIER_OFFSET: u32 = 4;
const IPV4_HEADER_BYTES: usize = 20;

/// Room for thousands of packets. Answers wait for the next round, and probes for the address of a dead machine.
const BUFFER_BYTES: usize = 4 << 20;
const WITHDRAWN: TableName = TableName { family: INET, name: "swarmd_withdrawn" };

/// ICMP's numbers in one address family.
struct Icmp {
    protocol: u8,
    request: u8,
    reply: u8,
}

impl Icmp {
    const fn of(family: Family) -> Self {
        match family {
            Family::V4 => Self { protocol: 1, request: 8, reply: 0 },
            Family::V6 => Self { protocol: 58, request: 128, reply: 129 },
        }
    }
}

/// Sends probes of one address family. It never blocks, and keeps its namespace alive.
#[derive(Debug)]
pub struct ProbeSocket {
    socket: Socket,
    family: Family,
}

impl ProbeSocket {
    /// The socket belongs to the calling thread's namespace.
    pub fn open(is_ipv6: bool) -> io::Result<Self> {
        let (family, domain) = if is_ipv6 { (Family::V6, Domain::IPV6) } else { (Family::V4, Domain::IPV4) };
        let protocol = Protocol::from(i32::from(Icmp::of(family).protocol));
        let socket = Socket::new(domain, Type::RAW.nonblocking(), Some(protocol))?;
        socket.attach_filter(&only_answers(family))?;

        // In a user namespace, the host's limit for buffers applies.
        if setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES).is_err() {
            socket.set_recv_buffer_size(BUFFER_BYTES)?;
        }
        if setsockopt(&socket, sockopt::SndBufForce, &BUFFER_BYTES).is_err() {
            socket.set_send_buffer_size(BUFFER_BYTES)?;
        }
        Ok(Self { socket, family })
    }

    pub fn send(&self, to: IpAddr) -> io::Result<()> {
        let [high, low] = IDENTIFIER.to_be_bytes();
        let mut echo = [Icmp::of(self.family).request, 0, 0, 0, high, low, 0, 0];
        // The kernel computes the checksum of ICMPv6, which covers the addresses.
        if self.family == Family::V4 {
            let checksum = ethernet::internet_checksum(&echo);
            echo[2..4].copy_from_slice(&checksum.to_be_bytes());
        }
        self.socket.send_to(&echo, &SocketAddr::new(to, 0).into()).map(drop)
    }

    /// Returns the sender of the next answer that has arrived.
    pub fn next_answer(&self) -> Option<IpAddr> {
        let mut packet = [0; IPV4_HEADER_BYTES + ECHO_BYTES];
        match self.family {
            Family::V4 => {
                (&self.socket).read(&mut packet).ok().filter(|length| *length >= IPV4_HEADER_BYTES)?;
                Some(Ipv4Addr::new(packet[12], packet[13], packet[14], packet[15]).into())
            }
            Family::V6 => {
                let (_, sender) = recvfrom::<SockaddrIn6>(self.socket.as_raw_fd(), &mut packet).ok()?;
                Some(sender.map_or(Ipv6Addr::UNSPECIFIED, |sender| sender.ip()).into())
            }
        }
    }
}

/// A raw socket gets all ICMP packets of its namespace, which could crowd out the answers. Those of IPv4 begin
/// with their IP header.
fn only_answers(family: Family) -> [SockFilter; 6] {
    const LOAD_BYTE: u16 = 0x30;
    const LOAD_HALF_WORD: u16 = 0x28;
    const JUMP_IF_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;

    let icmp = if family == Family::V4 { IPV4_HEADER_BYTES as u32 } else { 0 };
    [
        SockFilter::new(LOAD_BYTE, 0, 0, icmp),
        SockFilter::new(JUMP_IF_EQUAL, 0, 3, Icmp::of(family).reply.into()),
        SockFilter::new(LOAD_HALF_WORD, 0, 0, icmp + IDENTIFIER_OFFSET),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, IDENTIFIER.into()),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
        SockFilter::new(RETURN, 0, 0, 0),
    ]
}

impl Namespaces {
    /// Opens a socket in a sandbox, or on the host's link to the ingress network if `sandbox` is `None`.
    pub async fn probe_socket(&self, sandbox: Option<&SandboxKey>, is_ipv6: bool) -> io::Result<ProbeSocket> {
        if let Some(sandbox) = sandbox {
            return self.run_in_sandbox(sandbox, move || ProbeSocket::open(is_ipv6)).await;
        }

        let host = self.config.netns_path(&Netns::Host).map(std::fs::File::open).transpose()?;
        let open = move || {
            let probes = ProbeSocket::open(is_ipv6)?;
            probes.socket.bind_device(Some(name::MESH_LINK.as_bytes()))?;
            Ok(probes)
        };
        netns::run_in(host.as_ref(), open).await?
    }

    /// Makes a sandbox ignore probes, or answer them again. Other pings are not affected.
    pub async fn set_withdrawn(&self, sandbox: &SandboxKey, is_withdrawn: bool) -> io::Result<()> {
        let Some(namespace) = netns::open(&self.sandbox_path(sandbox))? else { return Ok(()) };
        let written = nf_tables::with_socket(Some(&namespace), move |socket| {
            let messages = match (WITHDRAWN.exists(socket)?, is_withdrawn) {
                (false, true) => {
                    [WITHDRAWN.add()].into_iter().chain(WITHDRAWN.add_chain(&drop_probes())).collect()
                }
                (true, false) => vec![WITHDRAWN.delete()],
                _ => return Ok(()),
            };
            socket.commit(None, &messages)
        });
        written.await.map_err(|error| io::Error::other(error.to_string()))
    }
}

fn drop_probes() -> Chain {
    let rules = Family::ALL.map(|family| {
        let icmp = Icmp::of(family);
        Rule::default()
            .when_protocol(icmp.protocol)
            .load_payload(TRANSPORT_HEADER, 0, 1, FIRST_REGISTER)
            .when_equal(FIRST_REGISTER, &[icmp.request])
            .load_payload(TRANSPORT_HEADER, IDENTIFIER_OFFSET, 2, FIRST_REGISTER)
            .when_equal(FIRST_REGISTER, &IDENTIFIER.to_be_bytes())
            .drop_packet()
    });
    let hook = Hook::new("filter", hook::INPUT, priority::FILTER);
    Chain { name: "input".to_owned(), hook: Some(hook), rules: rules.into() }
}
