//! The rules that send a connection's first packet again after it has passed the host's `input` chains. Pure.
//!
//! The packet is dropped, and a copy of it (`dup`) starts at the `output` hook, where its destination can still be
//! translated. Later packets belong to a tracked connection, so the kernel translates and forwards them on arrival.

use crate::family::Family;

/// The hooks of the chains for [`copy`], [`track_sent`] and [`track_received`].
pub const AFTER_FIREWALL: &str = "filter hook input priority 1000";
pub const SENT: &str = "filter hook output priority -290";
pub const RECEIVED: &str = "filter hook prerouting priority -450";

pub fn copy(family: Family) -> String {
    let localhost = if family == Family::V4 { "127.0.0.1" } else { "::1" };
    format!("ct state new dup to {localhost} device \"lo\"")
}

/// The copy of a datagram that came in fragments cannot be fragmented at the `output` hook. So a packet above `mtu` goes
/// through the loopback device, and is translated when it arrives from there.
pub fn track_sent(is_copy: &str, mtu: u32) -> Vec<String> {
    vec![format!("oif \"lo\" meta length <= {mtu} {}", track(is_copy))]
}

pub fn track_received(family: Family, is_copy: &str) -> Vec<String> {
    // The kernel reassembles no untracked fragments.
    let is_fragment = if family == Family::V4 { "ip frag-off & 0x3fff != 0" } else { "exthdr frag exists" };
    vec!["iif != \"lo\" accept".to_owned(), track(is_fragment), track(is_copy)]
}

/// `dup` exempts its copy from connection tracking. Setting a zone undoes that.
fn track(condition: &str) -> String {
    format!("ct state untracked {condition} ct zone set 0")
}
