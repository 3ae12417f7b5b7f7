//! The table in a network's namespace: it checks and tags what local sandboxes send, and filters what they receive.
//!
//! Invariant: a bridge port without elements is closed in both directions.

use imbl::ordmap::DiffItem;

use super::barriers::{CHECKED, VIRTUAL_MAC};
use super::contents::{Contents, NEIGHBOUR_DISCOVERY, accepting, device_key};
use super::recorder::{self, CONNECTION_OF_REPLY, DATAGRAM_OF_REPLY};
use super::transaction::PolicyTable;
use crate::desired::{Member, NetworkPolicy, Overlay, Tag};
use crate::kernel::address::octets;
use crate::kernel::nf_tables::{Elements, Value};
use crate::kernel::nft::OwnedTable;
use crate::name::{self, HOST_PORT, VXLAN};

/// The target of a neighbour advertisement (RFC 4861, section 4.4). nft 1.0 has no name for it.
const ADVERTISED: &str = "@th,64,128";
/// The first byte of the source MAC address.
const SOURCE_PREFIX: &str = "@ll,48,8";
const FORWARD: &str = "type filter hook forward priority 10";
/// The verdict for an allowed frame. A second hook for the recorder would make each frame slower.
const PASS: &str = "goto record";

/// The chain that marks the bridge's own frames. It exists as long as the network has barriers.
pub const OUTPUT_CHAIN: &str = "output";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Inbound {
    Recording,
    Enforcing(NetworkPolicy),
    /// Another table keeps the tasks of the ingress network apart, so this one only opens the barriers.
    Mesh {
        has_barriers: bool,
    },
}

impl Inbound {
    pub fn of(overlay: &Overlay) -> Self {
        match &overlay.policy {
            policy if overlay.ingress => Self::Mesh { has_barriers: policy.is_some() },
            Some(policy) => Self::Enforcing(policy.clone()),
            None => Self::Recording,
        }
    }

    pub fn has_barriers(&self) -> bool {
        matches!(self, Self::Enforcing(_) | Self::Mesh { has_barriers: true })
    }
}

impl PolicyTable for Inbound {
    const TABLE: OwnedTable = OwnedTable { family: "bridge", name: "swarmd_policy" };
    const SETS: &[&str] =
        &["ip_tags", "ip6_tags", "ip_owners", "ip6_owners", "clients", "open_ports", "audit_ports"];

    fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        match self {
            Self::Recording => {
                let recording = recorder::add(&mut contents);
                contents.base_chain("forward", FORWARD, &recording);
            }
            Self::Enforcing(policy) => {
                let recording = recorder::add(&mut contents);
                contents.chain("record", &recording);
                add_source_check(&mut contents);
                add_filter(&mut contents);
                add_changes(&NetworkPolicy::new(), policy, [&mut Contents::default(), &mut contents]);
            }
            Self::Mesh { has_barriers: true } => {
                let to_host = format!(r#"oifname "{HOST_PORT}" ether daddr set {VIRTUAL_MAC} accept"#);
                contents.base_chain("forward", FORWARD, &[to_host, mark_rule()].join("\n"));
            }
            Self::Mesh { has_barriers: false } => {}
        }
        if self.has_barriers() {
            contents.base_chain(OUTPUT_CHAIN, "type filter hook output priority 10", &mark_rule());
        }
        contents
    }

    fn changes_since(&self, before: &Self) -> Option<(Elements, Contents)> {
        let (Self::Enforcing(before), Self::Enforcing(after)) = (before, self) else { return None };
        let (mut old, mut new) = Default::default();
        add_changes(before, after, [&mut old, &mut new]);
        Some((old.elements, new))
    }
}

/// Frames to other nodes get no mark, because the VXLAN device caches routes only for unmarked packets.
fn mark_rule() -> String {
    format!(r#"oifname != "{VXLAN}" meta mark set {CHECKED}"#)
}

/// Multicast and broadcast frames from other nodes need a tag, because the NAT bridge cannot recognise forged ones.
fn add_source_check(contents: &mut Contents) {
    contents.declare(&format!(
        "map IP_tags {{ type ifname . ADDRESS : ether_addr; }}
         set ip_owners {{ type ifname . ipv4_addr; }}
         set ip6_owners {{ typeof iifname . {ADVERTISED}; }}"
    ));
    let tag = |ip: &str| format!("ether saddr set iifname . {ip} saddr map @{ip}_tags");
    let rules = format!(
        r#"oifname "{VXLAN}" {tag_ipv4} {PASS}
           iifname "{VXLAN}" meta pkttype other meta mark set {CHECKED} goto deliver
           {mark}
           iifname "{VXLAN}" meta pkttype host goto deliver
           iifname "{VXLAN}" {SOURCE_PREFIX} {prefix} goto deliver
           {tag_ipv4} goto deliver
           icmpv6 type nd-neighbor-advert iifname . {ADVERTISED} != @ip6_owners drop
           icmpv6 type {{ nd-router-advert, nd-redirect }} drop
           {tag_ipv6} goto deliver
           iifname . arp saddr ip @ip_owners accept
           drop"#,
        tag_ipv4 = tag("ip"),
        tag_ipv6 = tag("ip6"),
        mark = mark_rule(),
        prefix = Tag::PREFIX
    );
    contents.base_chain("forward", FORWARD, &rules);
    // The bridge itself would send its answer to a forged address.
    let rules = format!("{} accept\niifname . arp saddr ip @ip_owners accept\ndrop", tag("IP"));
    contents.base_chain("input", "type filter hook input priority 10", &rules);
}

fn add_filter(contents: &mut Contents) {
    contents.declare(
        "map clients { type ifname . ether_addr : verdict; }
         set open_ports { type ifname; }
         set audit_ports { type ifname; }",
    );
    let rules = format!(
        r#"oifname @open_ports {PASS}
           oifname . ether saddr vmap @clients
           oifname "{VXLAN}" {PASS}
           goto without_rule"#
    );
    contents.chain("deliver", &rules);
    let rules = format!(
        "tcp flags & syn == 0 {CONNECTION_OF_REPLY} @IP_connections accept
         {DATAGRAM_OF_REPLY} @IP_datagrams {PASS}
         IP daddr . IP saddr @IP_contacts jump from_contact
         ip frag-off & 0x1fff != 0 accept
         frag frag-off != 0 accept
         ether type arp accept
         {NEIGHBOUR_DISCOVERY} accept
         oifname @audit_ports goto audited
         goto dropped"
    );
    contents.chain("without_rule", &rules);
    contents.chain(
        "from_contact",
        "tcp flags & (syn | ack) == syn | ack goto record
         tcp flags & rst != 0 accept
         icmp type { echo-reply, destination-unreachable, time-exceeded } accept
         icmpv6 type { echo-reply, destination-unreachable, packet-too-big, time-exceeded } accept",
    );
    contents.verdict_chains("IP saddr", "ADDRESS", PASS);
}

/// Adds the elements in which two policies may differ to `sides`: those before, and those after.
fn add_changes(before: &NetworkPolicy, after: &NetworkPolicy, mut sides: [&mut Contents; 2]) {
    for (sandbox, members) in before.diff(after).map(versions) {
        let port = device_key(&name::network_port(sandbox));
        for (contents, member) in sides.iter_mut().zip(members) {
            contents.elements.extend(member.into_iter().flat_map(|member| of_member(&port, member)));
        }
        let [old, new] =
            members.map(|member| member.and_then(|it| it.guard.clone()).unwrap_or_default().clients);
        for (tag, ports) in old.diff(&new).map(versions) {
            for (contents, ports) in sides.iter_mut().zip(ports) {
                let Some(ports) = ports else { continue };
                let chain = contents.shared_chain(&(accepting(ports, PASS) + "goto without_rule"));
                contents
                    .elements
                    .insert(("clients", [&port, &tag.0[..], &[0, 0]].concat()), Value::GoTo(chain));
            }
        }
    }
}

fn of_member(port: &[u8], member: &Member) -> Elements {
    let mut elements = Elements::new();
    for address in &member.addresses {
        let (tags, owners) =
            if address.is_ipv4() { ("ip_tags", "ip_owners") } else { ("ip6_tags", "ip6_owners") };
        let key = [port, &octets(address)].concat();
        elements.insert((tags, key.clone()), Value::Data(member.tag.0.into()));
        elements.insert((owners, key), Value::None);
    }
    let mode =
        member.guard.as_ref().map_or(Some("open_ports"), |guard| guard.is_audit.then_some("audit_ports"));
    elements.extend(mode.map(|set| ((set, port.into()), Value::None)));
    elements
}

fn versions<'a, K, V>(difference: DiffItem<'a, 'a, K, V>) -> (&'a K, [Option<&'a V>; 2]) {
    match difference {
        DiffItem::Add(key, new) => (key, [None, Some(new)]),
        DiffItem::Remove(key, old) => (key, [Some(old), None]),
        DiffItem::Update { old: (key, old), new: (_, new) } => (key, [Some(old), Some(new)]),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;
    use crate::SandboxKey;
    use crate::desired::{AllowedPorts, Guard, Transport};

    fn inbound() -> impl Strategy<Value = Inbound> {
        let ports = (1..3_u16).prop_map(|port| AllowedPorts::Only([(Transport::Tcp, port, port)].into()));
        let clients = btree_map("[a-d]".prop_map(|id| Tag::of(&id)), ports, 0..4);
        let guard = (clients, any::<bool>())
            .prop_map(|(clients, is_audit)| Guard { clients: clients.into_iter().collect(), is_audit });
        let member = (1..3_u8, proptest::option::of(guard)).prop_map(|(host, guard)| Member {
            tag: Tag([host; 6]),
            addresses: vec![[10, 0, 0, host].into()],
            guard,
        });
        btree_map("[a-c]".prop_map(SandboxKey::new), member, 0..3)
            .prop_map(|members| Inbound::Enforcing(members.into_iter().collect()))
    }

    proptest! {
        #[test]
        fn the_changes_lead_to_the_whole_table(before in inbound(), after in inbound()) {
            let (mut elements, (old, new)) = (before.contents().elements, after.changes_since(&before).unwrap());
            for (key, value) in old {
                prop_assert_eq!(elements.remove(&key), Some(value));
            }
            elements.extend(new.elements);
            prop_assert_eq!(elements, after.contents().elements);
        }
    }
}
