//! Copies a package from its source to other nodes, and has each of them verify it.
//!
//! The leader holds one piece at a time, and writes nothing to its own disk.
//!
//! Each piece travels in a tunnel of its own, so a broken connection costs one piece.

use futures_util::future::try_join_all;
use proto::model::NodeId;
use proto::upgrade::command::Kind;
use proto::upgrade::{File, Piece, Reply, Source};

use super::link::Link;

pub(super) struct NodeFailure {
    pub node: NodeId,
    pub reason: String,
}

/// `package` is the source's package, with its proof.
pub(super) async fn stage(
    link: &Link,
    source: &Source,
    package: File,
    nodes: &[NodeId],
) -> Result<(), NodeFailure> {
    let holder = NodeId::from(source.node_id.as_str());

    // An earlier leader, or an upgrade that has stopped, may have copied the package already.
    let mut receivers = Vec::new();
    for node in nodes.iter().filter(|node| **node != holder) {
        if !link.describe(node).await.is_ok_and(|it| it.received_sha256 == package.sha256) {
            receivers.push(node.clone());
        }
    }
    if !receivers.is_empty() {
        copy(link, &holder, &receivers).await?;
    }

    call_all(link, nodes, Kind::Verify(package)).await
}

/// The receivers refuse a package that never ends.
async fn copy(link: &Link, holder: &NodeId, receivers: &[NodeId]) -> Result<(), NodeFailure> {
    for offset in (0..).step_by(Piece::MAX_BYTES) {
        let data = call(link, holder, Kind::Read(offset)).await?.data;
        let is_last = data.len() < Piece::MAX_BYTES;

        call_all(link, receivers, Kind::Write(Piece { offset, data })).await?;
        if is_last {
            break;
        }
    }
    Ok(())
}

async fn call_all(link: &Link, nodes: &[NodeId], command: Kind) -> Result<(), NodeFailure> {
    let calls = Vec::from_iter(nodes.iter().map(|node| call(link, node, command.clone())));
    try_join_all(calls).await.map(drop)
}

async fn call(link: &Link, node: &NodeId, command: Kind) -> Result<Reply, NodeFailure> {
    let reply = link.call(node, command).await;
    reply.map_err(|error| NodeFailure { node: node.clone(), reason: format!("{error}; no node was changed") })
}
