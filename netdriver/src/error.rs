//! The error of this crate: what the driver did, to which object, and the kernel's own text for the cause.
//!
//! The cause is part of the message and not a source, so that one line is complete.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::Ipv4Net;

use crate::desired::PortForward;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::nft;
use crate::kernel::xfrm::AssociationId;
use crate::key::{NetworkKey, PeerKey, SandboxKey};
use crate::plan::Action;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{field} \"{value}\": {allowed}")]
    Invalid { field: &'static str, value: String, allowed: &'static str },

    #[error(
        "VXLAN network identifier {vni} is in use by another VXLAN device of this host on UDP port {port}; \
         \"ip -d link show type vxlan\" lists them"
    )]
    VniInUse { vni: u32, port: u16 },

    #[error(
        "UDP port {port} is in use by another program of this host{}; stop it, {user} needs the port",
        program.as_ref().map(|program| format!(", {program}")).unwrap_or_default()
    )]
    PortInUse {
        port: u16,
        user: &'static str,
        /// Name and process id, if they could be found.
        program: Option<String>,
    },

    #[error(
        "the device name {name} is in use by a device of this host that is not swarmd's; rename or delete it"
    )]
    NameInUse { name: String },

    #[error(
        "no device of this host has the address {local}, this node's VXLAN tunnel endpoint; \
         add the address to a device"
    )]
    NoUnderlay { local: IpAddr },

    #[error(
        "peer {peer} cannot be reached: its VXLAN tunnel endpoint {vtep} and this node's, {local}, are of different \
         address families"
    )]
    ForeignTunnel { peer: PeerKey, vtep: IpAddr, local: IpAddr },

    #[error("the sandbox is attached to network {0}, which is not configured on this node")]
    UnknownNetwork(NetworkKey),

    #[error("network {network}: {cause}")]
    Network { network: NetworkKey, cause: String },

    #[error(
        "no address is free in {subnet}, the subnet of the gateway bridge; start swarmd with --default-address-pool \
         and a larger subnet"
    )]
    GatewayFull { subnet: Ipv4Net },

    #[error(
        "no subnet is free for the gateway bridge, over which tasks reach the outside: this host and its tasks use all \
         of {pools}; start swarmd with --default-address-pool and a subnet that neither of them uses"
    )]
    NoGatewaySubnet { pools: String },

    #[error("{action}: {cause}")]
    Action { action: Box<Action>, cause: NetlinkError },

    #[error("cannot read {what}: {cause}")]
    Read { what: String, cause: NetlinkError },

    #[error("cannot {action} {path}: {cause}", path = path.display())]
    File { action: &'static str, path: PathBuf, cause: io::Error },

    #[error("cannot set up the service addresses of sandbox {sandbox}: {cause}")]
    LoadBalancer { sandbox: SandboxKey, cause: NetlinkError },

    #[error("cannot publish ports: {cause}")]
    Ports { cause: String },

    #[error("cannot configure WireGuard: {cause}")]
    Wireguard { cause: NetlinkError },
    #[error("cannot apply the network policy: {cause}")]
    Policy { cause: String },

    #[error("cannot fence a task: {cause}")]
    Fence { cause: String },

    #[error("port {port} is in use by {holder}")]
    PortTaken { port: PortForward, holder: String },

    #[error("cannot update the nftables table {name}: {cause}")]
    Table { name: &'static str, cause: NetlinkError },

    #[error("this host has no device {name}, the parent of the network; \"ip link\" lists its devices")]
    NoParent { name: String },

    #[error(
        "cannot create {name}: this host's kernel has no {kind} devices; load their module, or use another driver"
    )]
    KindUnsupported { name: String, kind: String },

    #[error(transparent)]
    Nft(#[from] nft::Error),

    #[error("the network is encrypted, and this node's kernel lacks {missing}")]
    EncryptionUnsupported { missing: String },

    #[error("the IPsec SPI 0x{spi:08x} is in use by another network; this node needs new keys")]
    SpiInUse { spi: u32 },

    #[error("{id} was deleted, and its key must not be used again; this node needs new keys")]
    KeyUsed { id: AssociationId },
}

impl Error {
    pub(crate) fn file(action: &'static str, path: impl Into<PathBuf>, cause: impl Into<io::Error>) -> Self {
        Self::File { action, path: path.into(), cause: cause.into() }
    }

    pub(crate) fn policy(cause: impl ToString) -> Self {
        Self::Policy { cause: cause.to_string() }
    }

    pub(crate) fn read(what: impl Into<String>) -> impl FnOnce(NetlinkError) -> Self {
        move |cause| Self::Read { what: what.into(), cause }
    }

    /// Returns whether the network can only be encrypted again with another [`Incarnation`](crate::Incarnation) of this
    /// node.
    pub fn needs_incarnation(&self) -> bool {
        matches!(self, Self::SpiInUse { .. } | Self::KeyUsed { .. })
    }
}
