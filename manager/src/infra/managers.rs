//! The managers of the swarm, and connections to them.
//!
//! The managers are the members of the Raft group, as this manager knows them; the `manager` status in the store's
//! nodes is only shown to users. Only members with a vote count: the replica of a learner may still be empty.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::Dial;
use proto::model::NodeId;
use proto::wire::{Peer, WeightedPeer};
use raft_store::{Member, Store};
use tokio::sync::watch;
use tonic::transport::Channel;

/// Nodes choose among the managers by weight. All managers have the same one, as in Docker.
const WEIGHT: i64 = 8;

#[derive(Clone)]
pub struct Managers {
    store: Store,
}

impl Managers {
    pub fn of(store: &Store) -> Self {
        Self { store: store.clone() }
    }

    /// The address of the leader. None if there is no leader, or this manager does not know it.
    pub fn leader_addr(&self) -> Option<String> {
        let leader = self.store.leadership().borrow().leader?;
        let members = self.store.membership().members();
        members.into_iter().find(|member| member.raft_id == leader).map(|member| member.addr)
    }

    /// The reason why even a healthy node may be out of reach, if there is no leader.
    pub fn quorum_problem(&self) -> Option<&'static str> {
        self.store.leadership().borrow().leader.is_none().then_some(
            "this manager reaches no quorum, so nodes cannot connect to it; most managers must be up and reach each other",
        )
    }

    pub fn addrs(&self) -> Vec<String> {
        self.voters().map(|member| member.addr).collect()
    }

    /// The addresses of all managers but `own`.
    pub fn other_addrs(&self, own: &NodeId) -> Vec<String> {
        let others = self.voters().filter(|member| member.node_id != *own);
        others.map(|member| member.addr).collect()
    }

    /// The managers as the dispatcher lists them for nodes.
    pub fn weighted_peers(&self) -> Vec<WeightedPeer> {
        let peer = |member: Member| WeightedPeer {
            peer: Some(Peer { node_id: member.node_id.to_string(), addr: member.addr }),
            weight: WEIGHT,
        };
        self.voters().map(peer).collect()
    }

    /// The members as the leader sees them. If the leader does not answer, as this manager sees them.
    pub async fn status(&self) -> Vec<Member> {
        self.store.membership().status().await
    }

    /// Removes the managers on a removed node from the Raft group. If that fails, the role manager tries it again.
    pub async fn remove_from_group(&self, node: &NodeId) {
        let group = self.store.membership();
        for member in group.members().into_iter().filter(|member| member.node_id == *node) {
            if let Err(error) = group.remove(member.raft_id).await {
                tracing::warn!(%node, %error, "cannot remove a manager from the group yet: it is tried again");
            }
        }
    }

    pub fn watch(&self) -> watch::Receiver<Vec<Member>> {
        self.store.membership().watch()
    }

    fn voters(&self) -> impl Iterator<Item = Member> + use<> {
        self.store.membership().members().into_iter().filter(|member| member.voter)
    }
}

/// Connections to other managers, one for each address. A channel that broke connects again by itself.
#[derive(Clone)]
pub struct Connections {
    dial: Arc<dyn Dial>,
    channels: Arc<Mutex<HashMap<String, Channel>>>,
}

/// With this many channels most belong to managers that have left: all are dropped, and those in use open again.
const MAX_CHANNELS: usize = 64;

impl Connections {
    pub fn new(dial: Arc<dyn Dial>) -> Self {
        Self { dial, channels: Arc::default() }
    }

    /// Returns a channel that no other call shares.
    pub fn dedicated(&self, addr: &str) -> Channel {
        self.dial.channel(addr)
    }

    pub fn channel(&self, addr: &str) -> Channel {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(addr) {
            return channel.clone();
        }
        let channel = self.dial.channel(addr);
        if channels.len() >= MAX_CHANNELS {
            channels.clear();
        }
        channels.insert(addr.to_owned(), channel.clone());
        channel
    }
}
