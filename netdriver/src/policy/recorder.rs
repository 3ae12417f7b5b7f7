//! The rules that note who has contacted whom. Every overlay has them, and they drop nothing.

use super::contents::{COUNTING, Contents};

/// The key in `connections`, for a segment from the server.
pub const CONNECTION_OF_REPLY: &str = "IP daddr . IP saddr . meta l4proto . th sport";

/// The key in `datagrams`, for a packet from the server.
pub const DATAGRAM_OF_REPLY: &str = "IP daddr . IP saddr . meta l4proto . th sport . th dport";

const FLOW: &str = "IP saddr . IP daddr . meta l4proto . th dport";
const EXPIRING: &str = "flags dynamic,timeout; timeout 2m; gc-interval 30s;";

/// A TCP connection counts when its server has answered, so a port scan leaves only the open ports.
/// Returns the rules that a frame must pass once it is known to be delivered.
pub fn add(contents: &mut Contents) -> String {
    let flow_type = "ADDRESS . ADDRESS . inet_proto . inet_service";
    contents.declare(&format!(
        "set IP_contacts {{ type ADDRESS . ADDRESS; {EXPIRING} }}
         set IP_connections {{ type {flow_type}; {COUNTING} }}
         set IP_datagrams {{ type {flow_type} . inet_service; {EXPIRING} }}
         set IP_datagram_flows {{ type {flow_type}; {COUNTING} }}"
    ));
    let entry = format!(
        "tcp flags & syn == 0 accept
         tcp flags & ack == 0 goto contact
         meta l4proto {{ udp, sctp }} goto datagram
         meta l4proto tcp IP daddr . IP saddr @IP_contacts update @IP_connections {{ {CONNECTION_OF_REPLY} }} accept
         icmp type echo-request goto contact
         icmpv6 type echo-request goto contact
         accept"
    );
    contents.chain("contact", "update @IP_contacts { IP saddr . IP daddr } accept");
    let rules = format!(
        "{FLOW} . th sport @IP_datagrams update @IP_datagrams {{ {FLOW} . th sport }} accept
         {DATAGRAM_OF_REPLY} @IP_datagrams update @IP_datagrams {{ {DATAGRAM_OF_REPLY} }} accept
         update @IP_datagrams {{ {FLOW} . th sport }} update @IP_datagram_flows {{ {FLOW} }} goto contact"
    );
    contents.chain("datagram", &rules);
    entry
}
