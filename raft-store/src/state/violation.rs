//! The invariants that involve several objects, and the messages about their violations.
//!
//! The state machine checks them for every entry, so that they hold whatever the callers do.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{NetworkId, NodeId, ServiceId, TaskId, TaskState};

use super::object::{Kind, ObjectId};

/// The holder of an address on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressOwner {
    /// A task holds its address until its observed state is terminal or it is removed.
    Task(TaskId),
    /// A node holds its address, or that of a container, until that is detached from the network or the node is removed.
    Node(NodeId),
    /// A service holds its virtual address until it gives it up or is removed.
    Service(ServiceId),
    /// The network itself, as gateway of a subnet.
    Gateway,
    /// The network itself, under a name of the user's.
    Reserved(String),
}

impl fmt::Display for AddressOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Task(id) => write!(f, "task {id}"),
            Self::Node(id) => write!(f, "node {id}"),
            Self::Service(id) => write!(f, "service {id}"),
            Self::Gateway => f.write_str("the gateway"),
            Self::Reserved(name) => write!(f, "the reservation {name}"),
        }
    }
}

/// The reason why the state machine refused a change set. Nothing of it was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("{kind} name {name} is already in use by {by}: choose another name")]
    NameTaken { kind: Kind, name: String, by: ObjectId },
    #[error("{id} already exists")]
    Exists { id: ObjectId },
    #[error("address {address} of network {network} is already in use by {by}")]
    AddressTaken { network: NetworkId, address: IpAddr, by: AddressOwner },
    #[error("port {port} is already in use by service {by}: choose another one")]
    PortTaken { port: String, by: String },
    #[error("route {route} conflicts with one of service {by}: choose another host name or path")]
    RouteTaken { route: String, by: String },
    #[error("VXLAN network identifier {vni} is already in use by network {by}")]
    VniTaken { vni: u32, by: NetworkId },
    #[error("subnet {subnet} overlaps {other} of network {name}: choose another subnet")]
    SubnetOverlap { subnet: IpNet, other: IpNet, name: String },
    #[error("network {network} is in use by {}: remove them first", list(by))]
    InUse { network: NetworkId, by: Vec<ObjectId> },
    #[error("{by} names {missing}, which does not exist")]
    Missing { missing: ObjectId, by: ObjectId },
    #[error("a swarm can have at most {limit} {}: remove some first", plural(*kind))]
    TooMany { kind: Kind, limit: usize },
    #[error("the secrets and configs of a swarm can have at most {} MiB in all: remove some first", *limit >> 20)]
    TooMuchData { limit: usize },
    #[error("{field} of {id} cannot be changed")]
    Immutable { id: ObjectId, field: &'static str },
    #[error("task {task} is {from} and cannot become {to}: observed states only move forward")]
    Backwards { task: TaskId, from: TaskState, to: TaskState },
}

fn plural(kind: Kind) -> String {
    match kind {
        Kind::DataObject => "secrets and configs".into(),
        _ => format!("{kind}s"),
    }
}

fn list(ids: &[ObjectId]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
