//! The endpoints that name servers may answer from, for each network of this node.
//!
//! An endpoint that is gone is removed at once. A new one is added only when it is in the kernel's tables, so that
//! every address in an answer can be reached.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::model::{NetworkId, NodeId};
use proto::network::NetworkDifference;
use tokio::sync::watch;

use crate::endpoints::{Endpoint, EndpointChange, NetworkEndpoints};
use crate::network_config::SwarmNetwork;

#[derive(Debug, Clone, Default)]
pub struct Zones {
    published: watch::Sender<Published>,
}

pub(super) type Published = BTreeMap<NetworkId, Arc<NetworkEndpoints>>;

/// A network that a task is attached to, with the endpoints that its name server may answer from.
#[derive(Debug)]
pub struct Zone<'a> {
    pub network: &'a SwarmNetwork,
    pub endpoints: Arc<NetworkEndpoints>,
}

impl Zones {
    pub fn publish(&self, network: &NetworkId, endpoints: NetworkEndpoints) {
        self.published.send_modify(|published| _ = published.insert(network.clone(), Arc::new(endpoints)));
    }

    pub(super) fn change(&self, network: &NetworkId, difference: NetworkDifference) {
        self.published.send_modify(|published| {
            Arc::make_mut(published.entry(network.clone()).or_default()).change(network, difference);
        });
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Published> {
        self.published.subscribe()
    }

    pub fn remove(&self, network: &NetworkId) {
        self.published.send_if_modified(|published| published.remove(network).is_some());
    }

    pub fn clear(&self) {
        self.published.send_modify(BTreeMap::clear);
    }

    /// The zones of `networks`; none if the directory of one of them was not received yet.
    pub(super) fn get<'a>(&self, networks: impl Iterator<Item = &'a SwarmNetwork>) -> Option<Vec<Zone<'a>>> {
        let published = self.published.borrow();
        let zone = |network: &'a SwarmNetwork| {
            Some(Zone { network, endpoints: published.get(&network.id)?.clone() })
        };
        networks.map(zone).collect()
    }

    /// Resolves when the directories of all `networks` were received.
    pub(super) async fn until_known(&self, networks: impl Iterator<Item = &SwarmNetwork> + Clone) {
        let mut published = self.published.subscribe();
        let are_known =
            |published: &BTreeMap<_, _>| networks.clone().all(|network| published.contains_key(&network.id));
        let known = published.wait_for(are_known).await;
        debug_assert!(known.is_ok(), "the sender lives as long as self");
    }
}

/// Hides the tasks of other nodes than `own`, for a network that does not reach them.
pub fn only_on(own: &NodeId, endpoints: &NetworkEndpoints) -> NetworkEndpoints {
    let mut local = endpoints.clone();
    for (task, endpoint) in endpoints.iter().filter(|(_, endpoint)| endpoint.node != *own) {
        local.insert(task.clone(), Endpoint { ready: false, starting: false, ..(**endpoint).clone() });
    }
    local
}

/// The part of `latest` that names may resolve to while the kernel's tables contain `in_kernel`.
pub fn resolvable(latest: &NetworkEndpoints, in_kernel: &NetworkEndpoints) -> NetworkEndpoints {
    let mut resolvable = latest.clone();
    for EndpointChange { task, old, new } in latest.changes_since(in_kernel) {
        let Some(endpoint) = new.filter(|endpoint| endpoint.ready || endpoint.starting) else { continue };
        let is_reachable = old.is_some_and(|old| old.peer == endpoint.peer && old.node == endpoint.node);
        if !is_reachable {
            resolvable
                .insert(task.clone(), Endpoint { ready: false, starting: false, ..(**endpoint).clone() });
        }
    }
    for service in latest.virtual_ip_changes_since(in_kernel) {
        let addresses = |endpoints: &NetworkEndpoints| {
            endpoints.virtual_ip(service).map(|virtual_ip| virtual_ip.addresses.clone())
        };
        if addresses(in_kernel) != addresses(latest) {
            resolvable.remove_virtual_ip(service);
        }
    }
    resolvable
}
