//! Works out whose peers a commit may change.

use std::collections::BTreeSet;

use proto::model::{Node, NodeId, NodeState};
use raft_store::{Commit, Object};

use super::admission;
use crate::infra::nodes::fanout::{NoHistory, PendingChanges};
use crate::infra::reconcile::versions;

/// The peers are read from the store each time, so there is nothing to note.
pub struct PeersChanged;

impl PendingChanges for PeersChanged {
    type Affected = BTreeSet<NodeId>;
    type History = NoHistory<Self::Affected>;

    fn affected(Commit { view, changes, .. }: &Commit) -> Option<Self::Affected> {
        if !admission::is_on(view) {
            return None;
        }
        let (mut networks, mut nodes) = (BTreeSet::new(), BTreeSet::new());
        for change in changes {
            let (before, after) = versions(change, Object::as_node);
            if before.map(|node| properties(node)) != after.map(|node| properties(node)) {
                return Some(view.nodes().iter().map(|node| node.id.clone()).collect());
            }
            let tasks: [_; 2] = versions(change, Object::as_task).into();
            let [before, after] =
                tasks.map(|task| BTreeSet::from_iter(task.into_iter().flat_map(|task| task.placements())));
            for &(network, node) in before.symmetric_difference(&after) {
                // With more tasks than the commit has changed, the node was on the network and still is.
                if view.tasks().placed().ids_on(network, node).nth(changes.len()).is_none() {
                    networks.insert(network);
                    nodes.insert(node.clone());
                }
            }
        }
        nodes
            .extend(networks.into_iter().flat_map(|network| view.network_usage().nodes_on(network)).cloned());
        (!nodes.is_empty()).then_some(nodes)
    }

    fn nodes<'a>(
        affected: &'a Self::Affected,
        _: &'a Self::History,
    ) -> Option<impl Iterator<Item = &'a NodeId>> {
        Some(affected.iter())
    }

    fn note(&mut self, node: &NodeId, affected: &Self::Affected) -> bool {
        affected.contains(node)
    }

    fn resync(&mut self) {}
}

/// The properties of a node on which peers depend.
fn properties(node: &Node) -> impl PartialEq + use<'_> {
    let report = node.wireguard.as_ref().map(|own| &own.report);
    (
        report.map(|it| (it.public_key, it.local, &it.relays, &it.observed, it.detours.is_empty())),
        (node.vtep(), node.nat_addr(), node.mtu(), node.networks()),
        (node.manager.is_some(), node.status.state == NodeState::Down),
    )
}
