//! The text of each table, without its elements.
//!
//! The driver recognises rules and shared chains by hashes of their text. So any change in these files makes
//! an upgraded node rewrite the chains that the previous release has left.

use std::sync::Arc;

use expect_test::expect_file;
use ipnet::IpNet;

use super::barriers::{FromTasks, ToTasks};
use super::egress::Restricted;
use super::inbound::Inbound;
use super::table::PolicyTable;
use crate::desired::{AllowedPorts, Egress, Guard, Member, NetworkPolicy, Tag, Transport};

fn text<T: PolicyTable>(table: &T) -> String {
    let contents = table.contents();
    let mut paragraphs = Vec::new();
    if !contents.sets.is_empty() {
        paragraphs.push(indent(&contents.sets));
    }

    for (name, chain) in contents.chains {
        let hook = chain.hook.map(|hook| format!("{hook};\n")).unwrap_or_default();
        let body = indent(&(hook + &chain.rules.join("\n")));
        paragraphs.push(indent(&format!("chain {name} {{\n{body}}}")));
    }
    format!("table {} {} {{\n{}}}\n", T::TABLE.family, T::TABLE.name, paragraphs.join("\n"))
}

fn indent(text: &str) -> String {
    text.lines().flat_map(|line| ["    ", line, "\n"]).collect()
}

fn some_ports() -> AllowedPorts {
    use Transport::{Sctp, Tcp, Udp};
    AllowedPorts::Only([(Tcp, 80, 80), (Tcp, 8000, 8099), (Udp, 53, 53), (Sctp, 9, 9)].into())
}

fn subnets(list: &str) -> Vec<IpNet> {
    list.split(' ').map(|subnet| subnet.parse().unwrap()).collect()
}

#[test]
fn a_network_without_a_policy() {
    expect_file!["golden/recording.nft"].assert_eq(&text(&Inbound::Recording));
}

#[test]
fn a_network_with_a_policy() {
    let mut guard = Guard::default();
    guard.clients.insert(Tag::of("admin"), Arc::new(AllowedPorts::All));
    guard.clients.insert(Tag::of("api"), Arc::new(some_ports()));
    guard.clients.insert(Tag::of("web"), Arc::new(some_ports()));
    let db = Member { tag: Tag::of("db"), addresses: Vec::new(), guard: Some(guard) };

    let table = Inbound::Enforcing(NetworkPolicy::unit("db".into(), db));
    expect_file!["golden/enforcing.nft"].assert_eq(&text(&table));
}

#[test]
fn the_ingress_network() {
    expect_file!["golden/mesh.nft"].assert_eq(&text(&Inbound::GuardedMesh));
    assert!(Inbound::OpenMesh.contents().chains.is_empty());
}

#[test]
fn restricted_egress() {
    let allowed = [
        (AllowedPorts::All, subnets("192.0.2.0/25 192.0.2.128/25")),
        (some_ports(), subnets("2001:db8::/32 203.0.113.0/24 198.51.100.7/32")),
    ];
    let mut table = Restricted::default();
    table.sandboxes.insert("api".into(), Arc::new(Egress { allowed: allowed.into(), is_audit: false }));
    table.sandboxes.insert("db".into(), Arc::new(Egress { is_audit: true, ..Egress::default() }));

    expect_file!["golden/egress.nft"].assert_eq(&text(&table));
}

#[test]
fn the_barriers_of_the_host() {
    let to_tasks = ToTasks { nat_bridge: "swarm_gwbridge".into() };
    expect_file!["golden/to_tasks.nft"].assert_eq(&text(&to_tasks));

    let from_tasks = FromTasks { links: [(7, "swarm_in_mesh".into())].into() };
    expect_file!["golden/from_tasks.nft"].assert_eq(&text(&from_tasks));
}
