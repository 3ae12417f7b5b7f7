//! Errors of local networks. They begin with Docker's words where programs look for those.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request is wrong in itself.
    #[error("{0}")]
    Invalid(String),
    /// The request does not fit the present networks and containers.
    #[error("{0}")]
    Forbidden(String),
    #[error("{0} is not supported by this version of swarmd")]
    Unsupported(String),
    #[error("network {0} not found")]
    NoSuchNetwork(String),
    #[error("No such container: {0}")]
    NoSuchContainer(String),
    #[error("network with name {0} already exists")]
    Exists(String),
    #[error(
        "error while removing network: network {network} has active endpoints ({containers}): stop or disconnect them"
    )]
    ActiveEndpoints { network: String, containers: String },
    #[error(
        "invalid pool request: Pool overlaps with other one on this address space: {subnet} overlaps {other} of network {network}"
    )]
    Overlap { subnet: IpNet, other: IpNet, network: String },
    #[error(
        "all predefined address pools have been fully subnetted: remove unused networks, choose one with --subnet, or \
         start swarmd with a larger --default-address-pool"
    )]
    NoSubnetLeft,
    #[error("no available {family} addresses on this network's address pools: {network}")]
    NoAddressLeft { family: &'static str, network: String },
    #[error("Address already in use: {address} on network {network} belongs to {holder}")]
    AddressInUse { address: IpAddr, network: String, holder: String },
    #[error("Bind for {address} failed: port is already allocated to container {container}")]
    PortAllocated { address: SocketAddr, container: String },
    #[error("failed to bind host port {address}: address already in use by {program}")]
    PortInUse { address: SocketAddr, program: String },
    #[error("plugin \"{name}\" not found in {searched}")]
    NoSuchPlugin { name: String, searched: String },
    #[error("plugin {name}: {call}: {reason}")]
    Plugin { name: String, call: &'static str, reason: String },
    #[error("Could not attach to network {network}: {reason}")]
    Overlay { network: String, reason: crate::network::attachable::Error },
    #[error(transparent)]
    Record(#[from] crate::records::Error),
    #[error(transparent)]
    Kernel(#[from] crate::network::Error),
}
