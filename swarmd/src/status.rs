//! The status of this node in its swarm, and where it is read from.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::SystemTime;

use engine::network::Networks;
use proto::local::info_response::State;
use proto::model::{ClusterId, Node, NodeId, NodeState};
use raft_store::{Store, Tables};

use crate::error::Error;

/// The number of nodes of one kind that a warning names.
const MAX_NAMED: usize = 5;

/// The status of the node, which can be read at any time, also while the node joins.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub state: State,
    pub error: String,
    /// A manager has said that the node is no longer part of the swarm.
    pub is_removed: bool,
    pub node_id: Option<NodeId>,
    pub cluster_id: Option<ClusterId>,
    pub cluster_created_at: Option<SystemTime>,
    pub advertise: Option<SocketAddr>,
    /// The address at which the connections of other nodes arrive, if this one is a manager.
    pub control: Option<SocketAddr>,
    /// The address at which the tunnels of other nodes arrive.
    pub tunnel: Option<SocketAddr>,
    /// The node serves the operator's API.
    pub manager: bool,
    pub is_drained: bool,
    pub has_session: bool,
    /// The node has a session, and its own manager, if it has one, knows a leader.
    pub has_manager: bool,
    pub certificate_expiry: Option<SystemTime>,
    pub root_expiry: Option<SystemTime>,
    pub managers: Vec<String>,
    pub manager_count: u64,
    pub node_count: u64,
    pub tasks_running: u64,
    pub network_mended: u64,
    /// Problems of the node in the swarm: a line for each.
    pub warnings: Vec<String>,
}

/// One line for each published port that a program has on the node `own`, and on the others if it has their `view`.
pub fn taken_ports(own: Option<&Node>, networks: &Networks, view: Option<&Tables>) -> Vec<String> {
    let Some(own) = own else { return Vec::new() };
    let mut lines: Vec<String> =
        networks.taken_ports().borrow().iter().map(|taken| taken.describe(own.hostname())).collect();
    let others = view.into_iter().flat_map(|view| view.nodes().iter());
    for node in others.filter(|node| node.id != own.id && node.status.state != NodeState::Down) {
        lines.extend(node.taken_ports.iter().map(|taken| taken.describe(node.hostname())));
    }
    lines
}

/// A warning that names the nodes by their MTU, if they do not all have the same one.
pub fn different_mtus(view: &Tables) -> Option<String> {
    let mut by_mtu = BTreeMap::<u32, Vec<&str>>::new();
    for node in view.nodes().iter().filter(|node| node.status.state != NodeState::Down) {
        // The WireGuard underlay adapts to the smallest one.
        if let Some(mtu) = node.mtu().filter(|_| node.wireguard.is_none()) {
            by_mtu.entry(mtu).or_default().push(node.hostname());
        }
    }
    let smallest = *by_mtu.keys().next().filter(|_| by_mtu.len() > 1)?;
    let describe = |(mtu, mut names): (u32, Vec<&str>)| {
        names.sort_unstable();
        let more = match names.len().saturating_sub(MAX_NAMED) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        names.truncate(MAX_NAMED);
        format!("{mtu} on {}{more}", names.join(", "))
    };
    let groups: Vec<String> = by_mtu.into_iter().map(describe).collect();
    Some(format!(
        "the nodes have different MTUs ({}): large packets between them are lost, in overlay networks and in the mesh; \
         start swarmd with --mtu {smallest} on all of them",
        groups.join("; ")
    ))
}

/// A warning if the swarm's time is ahead of this manager's clock.
pub fn time_gap(store: &Store) -> Option<String> {
    let minutes = store.clock_lead()?.as_secs() / 60;
    Some(format!(
        "the swarm's time is {}h{}m ahead of this machine's clock: check the clocks of all managers; if they are right, \
         one was ahead earlier, and timestamps lie in the future until the gap has closed, while certificates, tokens \
         and job schedules follow the clock",
        minutes / 60,
        minutes % 60
    ))
}

/// The source of the status.
#[derive(Default)]
pub enum StatusSource {
    #[default]
    Inactive,
    Pending,
    /// The node has the data of a swarm, but takes no part in it: it could not start, or was removed from the swarm.
    Broken(Box<Status>),
    /// The manager waits for the unlock key. The function reads the status, since the node's tasks go on.
    Locked(Box<dyn Fn() -> Status + Send + Sync>),
    Active {
        read: Box<dyn Fn() -> Status + Send + Sync>,
        /// The replica of a manager.
        store: Box<dyn Fn() -> Option<Store> + Send + Sync>,
        swarm_problems: Box<dyn Fn() -> Option<manager::Problems> + Send + Sync>,
        networks: Box<Networks>,
    },
}

impl StatusSource {
    pub fn is_locked(&self) -> bool {
        matches!(self, Self::Locked(_))
    }

    /// Returns whether the node has the data of a swarm that does not run on it.
    pub fn has_idle_data(&self) -> bool {
        matches!(self, Self::Broken(_) | Self::Locked(_))
    }

    pub fn status(&self) -> Status {
        match self {
            Self::Inactive => Status::default(),
            Self::Pending => Status { state: State::Pending, ..Status::default() },
            Self::Broken(status) => Status::clone(status),
            Self::Locked(read) | Self::Active { read, .. } => read(),
        }
    }

    pub fn store(&self) -> Result<Store, Error> {
        match self {
            Self::Active { store, .. } => store().ok_or(Error::NoManager),
            _ => Err(Error::NotAMember),
        }
    }

    pub fn swarm_problems(&self) -> Option<manager::Problems> {
        match self {
            Self::Active { swarm_problems, .. } => swarm_problems(),
            _ => None,
        }
    }

    pub fn networks(&self) -> Result<Networks, Error> {
        match self {
            Self::Active { networks, .. } => Ok(Networks::clone(networks)),
            Self::Locked(_) => Err(Error::Locked),
            _ => Err(Error::NotAMember),
        }
    }
}
