//! Closes the connections of nodes that were removed from the swarm, and of managers that have become workers.
//!
//! Each call is checked when it begins (`manager::api::access`). This ends the calls that have begun before.

use std::collections::BTreeSet;
use std::sync::Arc;

use identity::listener::NodeConnections;
use proto::model::{Node, NodeId, Role};
use raft_store::{Change, Object, Store};
use tokio_util::sync::CancellationToken;

/// Runs until `stop`.
pub async fn run(store: Store, open: NodeConnections, stop: CancellationToken) {
    let following = async {
        let mut known = store.view();
        loop {
            let mut watch = store.watch_except_new_data();
            // Finds the changes of commits that were missed. A node that is new to this replica has to connect again.
            open.close(|node| {
                watch.view.node(node).is_some_and(|now| !has_lost_access(known.node(node), Some(now)))
            });
            known = watch.view.clone();
            while let Ok(commit) = watch.next().await {
                let to_close: BTreeSet<&NodeId> =
                    commit.changes.iter().filter_map(node_without_access).collect();
                if !to_close.is_empty() {
                    open.close(|node| !to_close.contains(node));
                }
                known = commit.view.clone();
            }
        }
    };
    let _ = stop.run_until_cancelled(following).await;
}

fn node_without_access(change: &Change) -> Option<&NodeId> {
    let before = change.before.as_ref().and_then(Object::as_node)?;
    let after = change.after.as_ref().and_then(Object::as_node);
    has_lost_access(Some(before), after).then_some(&before.id)
}

/// Returns whether the node may call less than before.
fn has_lost_access(before: Option<&Arc<Node>>, after: Option<&Arc<Node>>) -> bool {
    let is_manager = |node: Option<&Arc<Node>>| node.is_some_and(|node| node.role == Role::Manager);
    after.is_none() || (is_manager(before) && !is_manager(after))
}
