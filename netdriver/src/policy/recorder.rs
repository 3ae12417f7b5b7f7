//! The sets in which the kernel records traffic, and the chains that fill them.
//!
//! Not every kernel tracks connections on a bridge, so `inbound` recognises replies by these sets. `flows`
//! reads their counters. Each set exists once for each address family.
//!
//! An entry of `contacts` stays for 2 minutes after a SYN, a new datagram flow or a ping. A TCP connection is recorded
//! from its first SYN-ACK.

use super::rules::RuleList;
use super::table::Contents;
use crate::family::Family;

/// The options of a set whose elements count packets. By default, the kernel would sweep it every second.
const COUNTING: &str = "flags dynamic,timeout; gc-interval 1h; counter;";
/// The options of a set that forgets idle elements.
const EXPIRING: &str = "flags dynamic,timeout; timeout 2m; gc-interval 30s;";

/// The events that a flow's counter counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlowKind {
    /// TCP connections. A protected client needs the entry to get their replies.
    Connections,
    /// The client sockets of UDP and SCTP.
    Datagrams,
    /// Packets that no rule allows.
    Dropped,
    /// Packets that no rule allows, but that have passed in audit mode.
    Audited,
}

impl FlowKind {
    pub(super) const ALL: [Self; 4] = [Self::Connections, Self::Datagrams, Self::Dropped, Self::Audited];

    pub(super) fn set(self, family: Family) -> String {
        format!("{family}_{}", self.name())
    }

    /// The statement that counts a packet. It repeats the set's `counter`, which Linux 5.10 would ignore.
    fn count(self, family: Family, flow: &str) -> String {
        format!("update @{} {{ {flow} counter }}", self.set(family))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Datagrams => "datagram_flows",
            Self::Dropped => "dropped",
            Self::Audited => "audited",
        }
    }
}

/// The field by which a table identifies the sender of a flow.
#[derive(Debug, Clone, Copy)]
pub enum SourceKey {
    Address,
    /// For the NAT bridge, where a task could forge its address.
    BridgePort,
}

impl SourceKey {
    fn expression(self, ip: Family) -> String {
        match self {
            Self::Address => format!("{ip} saddr"),
            Self::BridgePort => "iifname".into(),
        }
    }

    /// The type of a flow's key: client, server, protocol and the server's port.
    fn flow_type(self, ip: Family) -> String {
        let server = ip.address_type();
        let client = match self {
            Self::Address => server,
            Self::BridgePort => "ifname",
        };
        format!("{client} . {server} . inet_proto . inet_service")
    }
}

/// The direction of a packet. A request and its reply yield the same keys.
#[derive(Debug, Clone, Copy)]
pub enum Direction {
    Request,
    Reply,
}

impl Direction {
    /// The key in `contacts`: client and server.
    pub fn contact(self, ip: Family) -> String {
        match self {
            Self::Request => format!("{ip} saddr . {ip} daddr"),
            Self::Reply => format!("{ip} daddr . {ip} saddr"),
        }
    }

    /// The key in `connections` and `datagram_flows`: the contact, the protocol and the server's port.
    pub fn flow(self, ip: Family) -> String {
        let server_port = match self {
            Self::Request => "th dport",
            Self::Reply => "th sport",
        };
        format!("{} . meta l4proto . {server_port}", self.contact(ip))
    }

    /// The key in `datagrams`: the flow and the client's port.
    pub fn datagram(self, ip: Family) -> String {
        let client_port = match self {
            Self::Request => "th sport",
            Self::Reply => "th dport",
        };
        format!("{} . {client_port}", self.flow(ip))
    }
}

/// Adds what records delivered frames, and returns the rules that each of them must pass. They drop nothing.
pub fn add_deliveries(contents: &mut Contents) -> RuleList {
    let flow_type = |ip| SourceKey::Address.flow_type(ip);
    contents.declare_per_family(|ip| {
        let address = ip.address_type();
        format!("set {ip}_contacts {{ type {address} . {address}; {EXPIRING} }}")
    });
    declare_counters(contents, FlowKind::Connections, SourceKey::Address);
    contents.declare_per_family(|ip| {
        format!("set {ip}_datagrams {{ type {} . inet_service; {EXPIRING} }}", flow_type(ip))
    });
    declare_counters(contents, FlowKind::Datagrams, SourceKey::Address);

    let record_contact =
        |ip| format!("update @{ip}_contacts {{ {} }} accept", Direction::Request.contact(ip));
    contents.chain("contact", RuleList::new().per_family(record_contact));
    contents.chain("datagram", datagram_rules());

    RuleList::new()
        // Most frames belong to open connections, and need no lookup.
        .rule("tcp flags & syn == 0 accept")
        .rule("tcp flags & ack == 0 goto contact")
        .rule("meta l4proto { udp, sctp } goto datagram")
        // A connection counts when its server answers, so a port scan leaves only the open ports.
        .per_family(|ip| {
            let contact = Direction::Reply.contact(ip);
            let count = FlowKind::Connections.count(ip, &Direction::Reply.flow(ip));
            format!("meta l4proto tcp {contact} @{ip}_contacts {count} accept")
        })
        .accept_probes()
        .pings("goto contact")
        .rule("accept")
}

/// A known exchange is kept alive from either side. Otherwise, the sender is the client of a new one.
fn datagram_rules() -> RuleList {
    let refresh = |direction: Direction, ip| {
        let datagram = direction.datagram(ip);
        format!("{datagram} @{ip}_datagrams update @{ip}_datagrams {{ {datagram} }} accept")
    };

    RuleList::new()
        .per_family(|ip| refresh(Direction::Request, ip))
        .per_family(|ip| refresh(Direction::Reply, ip))
        .per_family(|ip| {
            let remember = format!("update @{ip}_datagrams {{ {} }}", Direction::Request.datagram(ip));
            let count = FlowKind::Datagrams.count(ip, &Direction::Request.flow(ip));
            format!("{remember} {count} goto contact")
        })
}

/// Adds the chains `dropped` and `audited` for packets that no rule allows. Both count the packet, and
/// `audited` then gives it the verdict `pass`.
pub fn add_violations(contents: &mut Contents, source: SourceKey, pass: &str) {
    for (kind, verdict) in [(FlowKind::Dropped, "drop"), (FlowKind::Audited, pass)] {
        declare_counters(contents, kind, source);

        let count = |ip, port: &str| {
            let client = source.expression(ip);
            kind.count(ip, &format!("{client} . {ip} daddr . meta l4proto . {port}"))
        };
        let rules = RuleList::new()
            .per_family(|ip| format!("meta l4proto {{ tcp, udp, sctp }} {} {verdict}", count(ip, "th dport")))
            // In place of a destination port, ICMP has a checksum, which would make each packet a new flow.
            .per_family(|ip| count(ip, "th sport"))
            .rule(verdict);
        contents.chain(kind.name(), rules);
    }
}

fn declare_counters(contents: &mut Contents, kind: FlowKind, source: SourceKey) {
    contents.declare_per_family(|ip| {
        format!("set {} {{ type {}; {COUNTING} }}", kind.set(ip), source.flow_type(ip))
    });
}
