//! The kernel's networking on one node: network namespaces, VXLAN networks, NAT, load balancing, published
//! ports and IPsec.
//!
//! Declarative: [`Netdriver::ensure`] reads the kernel, plans the changes that lead to a [`Desired`] state, applies
//! them and reports all errors. Calling it twice changes nothing. The driver recognises what it owns by name, so
//! whatever a killed process leaves behind is repaired or removed by the next call. This crate does not know about
//! swarms.

mod address;
mod apply;
mod cache;
mod check;
mod checksum_errors;
mod config;
mod conntrack;
mod desired;
mod driver;
mod encryption_support;
mod ensure;
mod error;
mod esp;
mod ethtool;
mod family;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host;
mod host_addresses;
mod host_filters;
mod host_mtu;
mod kernel_state;
mod link;
mod load_balancer;
mod local;
mod lock_map;
mod monitor;
mod name;
mod neigh;
mod netdriver;
mod netlink;
mod netns;
mod netns_handle;
mod nf_tables;
mod nfnetlink;
mod nft;
mod observe;
mod packet_path;
mod plan;
mod ports;
mod probe;
mod proxy;
mod report;
mod route;
mod route_changes;
mod routing_rule;
mod sandbox_sockets;
mod sockets;
mod sysctl;
mod tc;
mod vxlan_tables;
mod xfrm;

pub use check::MissingFeature;
pub use checksum_errors::ChecksumErrors;
pub use config::Config;
pub use desired::{
    Attachment, Desired, Network, NetworkKey, Overlay, Peer, PeerKey, Peers, RESOLVER_PORT, Sandbox,
    SandboxKey, Scope, Service, Services, Subnet,
};
pub use driver::gateway_subnet::SubnetPool;
pub use error::Error;
pub use esp::{Encryption, EncryptionPeer, Handover, Incarnation, Secret};
pub use family::has_ipv6;
pub use host_addresses::{HostAddress, Reach};
pub use kernel_state::{
    BridgePort, DefaultRoute, KernelState, Link, LinkKind, LinkRef, Netns, NetnsState, Stacked, StackedKind,
    StaticRoute, Vxlan,
};
pub use load_balancer::ServiceEntry;
pub use local::port_socket::PortSocket;
pub use local::{
    IpvlanMode, LocalAttachment, LocalDriver, LocalInterfaces, LocalNetwork, LocalNetworks, MacvlanMode,
    PortForward,
};
pub use monitor::HostChange;
pub use netdriver::Netdriver;
pub use netlink::NetlinkError;
pub use packet_path::{
    AssociationFingerprint, IpsecState, PathQuery, PathState, RemoteEndpoint, UnderlayRoute,
};
pub use plan::{Action, Change, LinkChange};
pub use ports::{Frontend, HostPort, Mesh, MeshMember, MeshPorts, Port, Restriction, TakenPort, Transport};
pub use probe::{
    Capture, CaptureFilter, CapturedPackets, ConnectResult, PingResult, Probe, ProbeResult, SeenPackets,
    TunnelFilter,
};
pub use report::{Report, Subject};
pub use sandbox_sockets::ResolverSockets;
pub use xfrm::{Association, AssociationId, Policy};

#[cfg(test)]
mod tests {
    use super::*;

    /// Callers run `ensure` in tasks of their own. The compiler checks this; nothing calls the function.
    #[allow(dead_code, reason = "only has to compile")]
    fn ensure_may_change_threads(driver: &Netdriver, desired: &Desired) {
        fn require_send<F: Future + Send>(_: F) {}
        require_send(driver.ensure(desired, Scope::All));
        require_send(driver.observe());
    }
}
