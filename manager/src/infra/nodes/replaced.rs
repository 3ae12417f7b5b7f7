//! Remembers the nodes whose places others have taken in a recovery, and gives a returning machine its labels back.
//!
//! Its volumes follow its disk anyway. Without the labels, constraints would keep their services from that data.

use proto::model::{Cluster, Node, ReplacedNode};
use raft_store::Transaction;

pub(crate) fn remember(tx: &mut Transaction, lost: &Node, successor: &Node) {
    let record = ReplacedNode {
        id: lost.id.clone(),
        disk: lost.disk(),
        labels: lost.spec.annotations.labels.clone(),
        successor: successor.name().into(),
    };
    edit(tx, |records| records.push(record));
}

pub(crate) fn forget_all(tx: &mut Transaction) {
    edit(tx, Vec::clear);
}

/// Gives a node that has just joined the labels of the replaced node with its disk. Its own labels win. Returns the
/// record, which has then served its purpose.
pub(crate) fn restore_labels(tx: &mut Transaction, node: &mut Node) -> Option<ReplacedNode> {
    let disk = Some(node.disk()?);
    let record = tx.cluster()?.replaced_nodes.iter().find(|record| record.disk == disk)?.clone();

    let mut labels = record.labels.to_map();
    labels.extend(node.spec.annotations.labels.to_map());
    node.spec.annotations.labels = labels.into();

    edit(tx, |records| records.retain(|other| other.id != record.id));
    Some(record)
}

fn edit(tx: &mut Transaction, change: impl FnOnce(&mut Vec<ReplacedNode>)) {
    if let Some(mut cluster) = tx.cluster().map(|cluster| Cluster::clone(cluster)) {
        change(&mut cluster.replaced_nodes);
        tx.update(cluster);
    }
}
