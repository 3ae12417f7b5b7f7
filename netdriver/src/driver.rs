//! The kernel state that each part of a node wants: networks, sandboxes, the gateway and encryption. Pure.
//!
//! Each kind of network has a [`Driver`].

pub mod device_filter;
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
pub mod overlay;
pub mod return_path;
pub mod sandbox;
pub(crate) mod vxlan_tables;

use std::collections::BTreeSet;

use ethernet::Mac;
use ipnet::IpNet;

use crate::desired::{Attachment, Network, SandboxKey};
use crate::error::Error;
use crate::kernel_state::{Link, LinkKind, LinkRef, NetnsState};

pub trait Driver: Sync {
    /// Checks the settings of the network.
    fn validate(&self) -> Result<(), Error> {
        Ok(())
    }

    /// The network's own namespace without the ports of sandboxes; none if the network needs none.
    fn wanted(&self, _: Devices) -> Option<NetnsState> {
        None
    }

    fn port(&self, request: &PortRequest<'_>) -> Port;
}

/// The settings of a network's devices that depend on the host.
#[derive(Debug, Clone, Copy)]
pub struct Devices {
    pub mtu: u32,
    pub checksum_offload: bool,
}

pub struct PortRequest<'a> {
    pub sandbox: &'a SandboxKey,
    pub attachment: &'a Attachment,
    /// The name of the sandbox's interface, if it gets one.
    pub interface: &'a str,
    /// The MTU of the network's devices, if it has any.
    pub mtu: Option<u32>,
}

/// The way of a sandbox into a network.
pub enum Port {
    /// An interface of its own, which is one end of a veth pair.
    Own(Box<VethPair>),
    /// The container uses the namespace of the host, so it has no sandbox.
    Host,
    None,
}

pub struct VethPair {
    pub inside: Link,
    pub outside: (LinkRef, Link),
}

/// The interface of a sandbox, whose other end is `peer`.
fn eth(peer: LinkRef, mac: Mac, mtu: Option<u32>, addresses: BTreeSet<IpNet>) -> Link {
    Link {
        mac: Some(mac),
        mtu,
        no_ipv6_autoconf: true,
        up: true,
        addresses,
        ..Link::new(LinkKind::Veth(Some(peer)))
    }
}

struct Host;

impl Driver for Host {
    fn port(&self, _: &PortRequest<'_>) -> Port {
        Port::Host
    }
}

struct NoNetwork;

impl Driver for NoNetwork {
    fn port(&self, _: &PortRequest<'_>) -> Port {
        Port::None
    }
}

impl Network {
    pub(crate) fn driver(&self) -> &dyn Driver {
        match self {
            Self::Overlay(overlay) => overlay,
            Self::Host => &Host,
            Self::None => &NoNetwork,
        }
    }
}
