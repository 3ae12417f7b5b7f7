//! The inbound rules of a network's sandboxes, and each sandbox's egress rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::IpNet;
use ring::digest::{SHA256, digest};

use super::Transport;
use crate::key::SandboxKey;

/// This node's sandboxes on a network. One that is not listed can neither send nor receive.
pub type NetworkPolicy = OrdMap<SandboxKey, Member>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub tag: Tag,
    /// The source addresses that it may use.
    pub addresses: Vec<IpAddr>,
    /// `None`: everybody may reach it.
    pub guard: Option<Guard>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Guard {
    pub clients: OrdMap<Tag, Arc<AllowedPorts>>,
    /// Other packets are counted, but not dropped.
    pub is_audit: bool,
}

/// The source MAC address that stands for one endpoint in its frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag(pub(crate) [u8; 6]);

impl Tag {
    /// The first byte, which makes it a locally administered unicast address.
    pub(crate) const PREFIX: u8 = 0x4a;

    /// All nodes must derive the same tag, so this must never change.
    pub fn of(endpoint: &str) -> Self {
        let hash = digest(&SHA256, endpoint.as_bytes());
        Self(std::array::from_fn(|index| if index == 0 { Self::PREFIX } else { hash.as_ref()[index] }))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AllowedPorts {
    /// Also protocols without ports.
    All,
    /// Ranges with their first and last port, which may overlap. Pings are allowed too.
    Only(BTreeSet<(Transport, u16, u16)>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Egress {
    pub allowed: BTreeMap<AllowedPorts, Vec<IpNet>>,
    /// Other packets are counted, but not dropped.
    pub is_audit: bool,
}
