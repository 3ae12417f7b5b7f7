//! The chains of a network's table. Under a policy, a frame takes this path:
//!
//! 1. `forward` drops it if a local sender does not own its source address, and otherwise writes the sender's
//!    tag into it.
//! 2. `deliver` looks up the receiver and the tag, which lead to a chain of allowed ports.
//! 3. `without_rule` gets what no rule allows. It passes replies, and counts the rest as violations.
//! 4. `record` remembers an allowed frame, so that its replies can pass.

use crate::desired::{AllowedPorts, Tag};
use crate::family::Family;
use crate::name::{HOST_PORT, VXLAN};
use crate::policy::barriers::{CHECKED, VIRTUAL_MAC};
use crate::policy::recorder::Direction::Reply;
use crate::policy::recorder::{self, SourceKey};
use crate::policy::rules::{NEIGHBOUR_DISCOVERY, RuleList};
use crate::policy::table::Contents;

/// The chain that marks the bridge's own frames. It exists as long as the network has barriers.
pub const OUTPUT_CHAIN: &str = "output";

const FORWARD_HOOK: &str = "type filter hook forward priority 10";
/// Copies the target of a neighbour advertisement (RFC 4861, section 4.4) to its source address, because
/// nft 1.0.2 cannot look up the target together with a port. Linux sends the same address in both.
const TARGET_AS_SOURCE: &str = "icmpv6 type nd-neighbor-advert @nh,64,128 set @th,64,128";
/// The first byte of the source MAC address.
const SOURCE_PREFIX: &str = "@ll,48,8";
/// Matches ARP packets whose sender owns the address that it claims.
const GENUINE_ARP: &str = "iifname . arp saddr ip @ip_owners";
/// The verdict for an allowed frame. A second hook for the recorder would make each frame slower.
const PASS: &str = "goto record";

pub fn add_recording(contents: &mut Contents) {
    let record = recorder::add_deliveries(contents);
    contents.base_chain("forward", FORWARD_HOOK, record);
}

pub fn add_enforcing(contents: &mut Contents) {
    let record = recorder::add_deliveries(contents);
    contents.chain("record", record);

    add_source_check(contents);
    add_deliver(contents);
    add_without_rule(contents);
    add_output(contents);
}

pub fn add_guarded_mesh(contents: &mut Contents) {
    let forward = RuleList::new()
        .rule(format!(r#"oifname "{HOST_PORT}" ether daddr set {VIRTUAL_MAC} accept"#))
        .rule(open_barrier());
    contents.base_chain("forward", FORWARD_HOOK, forward);
    add_output(contents);
}

/// Adds the chain for clients that may reach these ports, and returns its name.
pub fn add_allowed_ports(contents: &mut Contents, ports: &AllowedPorts) -> String {
    contents.shared_chain(RuleList::new().ports(ports, PASS).rule("goto without_rule"))
}

fn add_source_check(contents: &mut Contents) {
    contents.declare_per_family(|ip| {
        format!("map {ip}_tags {{ type ifname . {} : ether_addr; }}", ip.address_type())
    });
    contents.declare("set ip_owners { type ifname . ipv4_addr; }");

    let forward = RuleList::new()
        // Shortcuts for the most common frames: IPv4 to another node, and unicast from one.
        .rule(format!(r#"oifname "{VXLAN}" {} {PASS}"#, tag_sender(Family::V4)))
        .rule(format!(r#"iifname "{VXLAN}" meta pkttype other meta mark set {CHECKED} goto deliver"#))
        .rule(open_barrier())
        .rule(format!(r#"iifname "{VXLAN}" meta pkttype host goto deliver"#))
        // Multicast and broadcast frames need a tag, because a node of release 0.5 lets its tasks forge them.
        .rule(format!(r#"iifname "{VXLAN}" {SOURCE_PREFIX} {} goto deliver"#, Tag::PREFIX))
        // A local sandbox may use and advertise only its own addresses, and must not pose as a router.
        .rule(format!("{} goto deliver", tag_sender(Family::V4)))
        .rule(format!("{TARGET_AS_SOURCE} {} goto deliver", tag_sender(Family::V6)))
        .rule("icmpv6 type { nd-neighbor-advert, nd-router-advert, nd-redirect } drop")
        .rule(format!("{} goto deliver", tag_sender(Family::V6)))
        .rule(format!("{GENUINE_ARP} accept"))
        .rule("drop");
    contents.base_chain("forward", FORWARD_HOOK, forward);

    // The bridge itself would send its answer to a forged address.
    let input = RuleList::new()
        .per_family(|ip| format!("{} accept", tag_sender(ip)))
        .rule(format!("{GENUINE_ARP} accept"))
        .rule("drop");
    contents.base_chain("input", "type filter hook input priority 10", input);
}

fn add_deliver(contents: &mut Contents) {
    contents.declare("map clients { type ifname . ether_addr : verdict; }");
    contents.declare("set open_ports { type ifname; }");

    let deliver = RuleList::new()
        .rule(format!("oifname @open_ports {PASS}"))
        .rule("oifname . ether saddr vmap @clients")
        // The receiver's node decides.
        .rule(format!(r#"oifname "{VXLAN}" {PASS}"#))
        .rule("goto without_rule");
    contents.chain("deliver", deliver);
}

fn add_without_rule(contents: &mut Contents) {
    contents.declare("set audit_ports { type ifname; }");
    recorder::add_violations(contents, SourceKey::Address, PASS);

    let without_rule = RuleList::new()
        .per_family(|ip| format!("tcp flags & syn == 0 {} @{ip}_connections accept", Reply.flow(ip)))
        .per_family(|ip| format!("{} @{ip}_datagrams {PASS}", Reply.datagram(ip)))
        .per_family(|ip| format!("{} @{ip}_contacts jump from_contact", Reply.contact(ip)))
        .later_fragments("accept")
        .accept_probes()
        .rule("ether type arp accept")
        .rule(format!("{NEIGHBOUR_DISCOVERY} accept"))
        .rule("oifname @audit_ports goto audited")
        .rule("goto dropped");
    contents.chain("without_rule", without_rule);

    // A server that the sandbox has just contacted may accept, refuse, or report an error.
    let from_contact = RuleList::new()
        .rule(format!("tcp flags & (syn | ack) == syn | ack {PASS}"))
        .rule("tcp flags & rst != 0 accept")
        .rule("icmp type { echo-reply, destination-unreachable, time-exceeded } accept")
        .rule("icmpv6 type { echo-reply, destination-unreachable, packet-too-big, time-exceeded } accept");
    contents.chain("from_contact", from_contact);
}

fn add_output(contents: &mut Contents) {
    let output = RuleList::new().rule(open_barrier());
    contents.base_chain(OUTPUT_CHAIN, "type filter hook output priority 10", output);
}

/// Writes the sender's tag. The rest of the rule is skipped unless the bridge port owns the source address.
fn tag_sender(ip: Family) -> String {
    format!("ether saddr set iifname . {ip} saddr map @{ip}_tags")
}

/// Frames to other nodes get no mark, because the VXLAN device caches routes only for unmarked packets.
fn open_barrier() -> String {
    format!(r#"oifname != "{VXLAN}" meta mark set {CHECKED}"#)
}
