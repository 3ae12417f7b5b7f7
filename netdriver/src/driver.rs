//! The kernel state that overlay networks, the gateway, the packet filters and encryption need. Pure.

pub mod data_path;
pub mod device_filter;
pub mod docker_bridges;
pub mod encryption_filter;
pub mod filter_match;
pub mod filter_table;
pub mod filter_verdict;
pub mod forwarding;
pub mod forwarding_guard;
pub mod gateway;
pub mod gateway_subnet;
pub mod inbound;
pub mod ipsec;
pub mod metadata;
pub mod outbound;
pub mod overlay;
pub mod return_path;
pub(crate) mod vxlan_tables;

use std::collections::BTreeSet;

use ethernet::Mac;
use ipnet::IpNet;

use crate::kernel::state::{Link, LinkKind, LinkRef};

/// The interface of a sandbox, whose other end is `peer`.
pub fn eth(peer: LinkRef, mac: Mac, mtu: Option<u32>, addresses: BTreeSet<IpNet>) -> Link {
    Link {
        mac: Some(mac),
        mtu,
        no_ipv6_autoconf: true,
        up: true,
        addresses,
        ..Link::new(LinkKind::Veth(Some(peer)))
    }
}
