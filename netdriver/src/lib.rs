//! The kernel's networking on one node: network namespaces, VXLAN networks, NAT, load balancing, published
//! ports and IPsec.
//!
//! Declarative: [`Netdriver::ensure`] reads the kernel, plans the changes that lead to a [`Desired`] state, applies
//! them and reports all errors. Calling it twice changes nothing. The driver recognises what it owns by name, so
//! whatever a killed process leaves behind is repaired or removed by the next call. This crate does not know about
//! swarms.
//!
//! ```no_run
//! # async fn example() -> Result<(), netdriver::Error> {
//! use netdriver::{Config, Desired, Netdriver, Scope};
//!
//! let driver = Netdriver::open(Config::new("/run/swarmd/netns")).await?;
//! // Nothing is desired, so this removes the networks and sandboxes that an earlier process has left.
//! let report = driver.ensure(&Desired::default(), Scope::All).await;
//! println!("{report:?}");
//! # Ok(())
//! # }
//! ```
//!
//! Each step has a module: `observe` reads, `plan` decides and is pure, `apply` acts, and `ensure` runs the three for one part, such
//! as a network or the published ports. `kernel` speaks netlink. See `docs/internals/networking.md`.

mod apply;
mod config;
pub mod conntrack_table;
mod desired;
mod diagnosis;
mod driver;
mod ensure;
mod error;
mod esp;
mod family;
mod feature;
mod fence;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod host;
mod kernel;
mod key;
mod load_balancer;
mod local;
mod name;
mod namespaces;
mod netdriver;
mod observe;
mod plan;
mod policy;
mod ports;
mod probes;
mod report;
mod set_table;
pub mod wireguard;

pub use crate::key::Netns;
pub use crate::key::{NetworkKey, PeerKey, SandboxKey};
pub use config::Config;
pub use desired::{AllowedPorts, Egress, Guard, Member, NetworkPolicy, Tag};
pub use desired::{
    Attachment, Desired, Network, Overlay, Peer, Peers, RESOLVER_PORT, Sandbox, Scope, Service, Services,
    Subnet,
};
pub use desired::{Frontend, HostPort, Mesh, MeshMember, MeshPorts, Port, Restriction, TakenPort, Transport};
pub use desired::{GatewayMode, GatewayModes, InterfaceSysctl};
pub use desired::{
    IpvlanMode, LocalAttachment, LocalDriver, LocalInterfaces, LocalNetwork, LocalNetworks, MacvlanMode,
    PortForward,
};
pub use diagnosis::checksum_errors::ChecksumErrors;
pub use diagnosis::clues::{Clues, Hop, HostClues, Loss, TaskClues};
pub use diagnosis::overlay_probe::{OverlayProbe, Received};
pub use diagnosis::packet_path::{
    AssociationFingerprint, IpsecState, PathQuery, PathState, RemoteEndpoint, UnderlayRoute,
};
pub use diagnosis::probe::{
    Capture, CaptureFilter, CapturedPackets, ConnectResult, PingResult, Probe, ProbeResult, SeenPackets,
    TunnelFilter,
};
pub use driver::gateway_subnet::SubnetPool;
pub use error::Error;
pub use esp::{Encryption, EncryptionPeer, Handover, Incarnation, Secret};
pub use family::has_ipv6;
pub use feature::{Feature, MissingFeature, Provider};
pub use fence::Fences;
pub use host::addresses::{HostAddress, Reach};
pub use host::monitor::HostChange;
pub use host::offloads::{DisabledOffload, Offload};
pub use kernel::netlink::NetlinkError;
pub use kernel::netns::run_in as run_in_namespace;
pub use kernel::sockets::PortHolder;
pub use kernel::state::{
    BridgePort, DefaultRoute, KernelState, Link, LinkKind, LinkRef, NetnsState, Stacked, StackedKind,
    StaticRoute, Vxlan,
};
pub use kernel::xfrm::{Association, AssociationId, Policy};
pub use load_balancer::ServiceEntry;
pub use local::port_socket::PortSocket;
pub use namespaces::Namespaces;
pub use namespaces::sockets::ResolverSockets;
pub use netdriver::Netdriver;
pub use netdriver::probe_overlay::{ClosedPort, PeerReport};
pub use plan::{Action, Change, LinkChange};
pub use policy::flows::{Flow, FlowSource};
pub use policy::recorder::FlowKind;
pub use probes::ProbeSocket;
pub use report::{Report, Subject};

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
