//! Finds the node that has a copy of a volume, even after that node has joined the swarm again.
//!
//! Invariant: a copy never passes from a node that may still have it, since the other one may be its clone.

use proto::capabilities::Capability;
use proto::model::{Availability, Node, NodeId, NodeState, Volume, VolumeCopy, VolumeName};
use raft_store::Tables;

use crate::rules::availability;

/// Returns `None` if the copy's node was removed, and no other one has its disk.
pub fn holder<'a>(view: &'a Tables, copy: &VolumeCopy) -> Option<&'a Node> {
    let recorded = view.node(&copy.node).map(|node| &**node);
    let has_other_disk = |node: &Node| node.disk().is_some_and(|disk| Some(&disk) != copy.disk.as_ref());
    if copy.disk.is_none() || recorded.is_some_and(|node| !node.has_left() && !has_other_disk(node)) {
        return recorded;
    }

    let mut with_disk = view.nodes().iter().filter(|node| !node.has_left() && node.disk() == copy.disk);
    match (with_disk.next(), with_disk.next()) {
        (Some(only), None) => Some(only),
        _ => recorded,
    }
}

/// The id of the node that would list the copy. A machine that has joined again does so before its old entry is removed.
pub fn holder_id<'a>(view: &'a Tables, copy: &'a VolumeCopy) -> &'a NodeId {
    let Some(node) = holder(view, copy) else { return &copy.node };
    let is_away = node.status.state != NodeState::Ready;
    &is_away.then(|| twin(view, node)).flatten().unwrap_or(node).id
}

pub fn is_on(view: &Tables, copy: &VolumeCopy, node: &NodeId) -> bool {
    holder_id(view, copy) == node
}

/// Returns whether the node may offer a side copy to containers as the volume.
pub fn may_be_live_on(volume: &Volume, node: &NodeId) -> bool {
    volume.side_copies.iter().any(|copy| copy.node() == node && copy.may_be_live())
}

/// The nodes that have not listed their volumes since a restore. The first manager has no description until it registers.
pub(crate) fn unlisted_nodes(view: &Tables) -> impl Iterator<Item = &Node> {
    let nodes = view.nodes().iter().map(|node| &**node).filter(|node| node.owes_inventory);
    nodes.filter(|node| node.description.is_none() || node.can(Capability::VolumeObjects))
}

/// Returns a node that may yet report newer data than a restored store knows. Tasks and operations wait for it.
pub fn awaited_node(view: &Tables) -> Option<&Node> {
    unlisted_nodes(view).find(|node| !is_down_or_drained(view, Some(node)))
}

/// Returns the ready node that has the disk of a node that is down: its machine has joined again, or has a clone.
fn successor<'a>(view: &'a Tables, node: &Node) -> Option<&'a Node> {
    (node.status.state == NodeState::Down).then(|| twin(view, node)).flatten()
}

/// Returns the only other node with the same disk, if that is ready.
fn twin<'a>(view: &'a Tables, node: &Node) -> Option<&'a Node> {
    let disk = node.disk()?;
    let mut with_disk = view
        .nodes()
        .iter()
        .filter(|other| other.id != node.id && !other.has_left() && other.disk().as_ref() == Some(&disk));

    match (with_disk.next(), with_disk.next()) {
        (Some(only), None) if only.status.state == NodeState::Ready => Some(only),
        _ => None,
    }
}

/// Advises how to pass the volumes of `node` to its successor.
pub fn handover_advice(view: &Tables, node: &Node) -> Option<String> {
    let successor = successor(view, node)?;
    Some(format!(
        "Node {} ({}) has the same disk. Unless that is a clone, remove the old entry, which passes its volumes on \
         with their data: `swarmctl node rm --force {}`",
        successor.name(),
        successor.id,
        node.id
    ))
}

/// The node of the volume's current copy.
pub fn node_of<'a>(view: &'a Tables, volume: &Volume) -> Option<&'a Node> {
    holder(view, volume.current.as_ref()?)
}

/// Like [`node_of`], but a released volume still has the node of its last copy.
pub fn last_node_of<'a>(view: &'a Tables, volume: &Volume) -> Option<&'a Node> {
    holder(view, volume.current.as_ref().or(volume.released_copy())?)
}

/// Returns whether tasks leave this node even if their unnamed volumes are there.
pub fn is_down_or_drained(view: &Tables, node: Option<&Node>) -> bool {
    node.is_none_or(|node| {
        node.status.state == NodeState::Down || view.nodes().availability(node) == Availability::Drain
    })
}

/// The present name of the copy's node.
pub fn hostname<'a>(view: &'a Tables, copy: &'a VolumeCopy) -> &'a str {
    holder(view, copy).map(Node::hostname).filter(|name| !name.is_empty()).unwrap_or(&copy.hostname)
}

/// The command that brings a task's volumes together, if they are on different nodes of which none has left.
pub fn reunion(view: &Tables, places: &[(&VolumeName, &NodeId)]) -> Option<String> {
    let nodes = places.iter().map(|(_, node)| view.node(node).filter(|node| !node.has_left()));
    let nodes = Option::<Vec<_>>::from_iter(nodes)?;

    let target = nodes.iter().find(|node| availability::accepts_tasks(view, node))?;
    let (stray, _) = places.iter().find(|(_, node)| **node != target.id)?;
    Some(format!("swarmctl volume move {stray} {}", target.name()))
}

/// Completes a sentence about the copy's node, such as with "is drained".
pub fn condition(view: &Tables, copy: &VolumeCopy) -> &'static str {
    match holder(view, copy) {
        None => "was removed",
        Some(node) if node.has_left() => "has left the swarm",
        Some(node) => availability::condition(node),
    }
}

/// Returns the volume with each copy at its [`holder`], if that changes anything.
pub fn follow(view: &Tables, volume: &Volume) -> Option<Volume> {
    let moved = |copy: &VolumeCopy| match holder(view, copy) {
        Some(node) if node.id != copy.node || copy.disk.is_none() => {
            let hostname = hostname(view, copy).into();
            VolumeCopy { node: node.id.clone(), hostname, disk: node.disk(), ..copy.clone() }
        }
        _ => copy.clone(),
    };
    let mut followed =
        Volume { current: volume.current.as_ref().map(moved), former: Vec::new(), ..volume.clone() };
    for copy in volume.former.iter().map(moved) {
        if followed.copies().all(|other| other.node != copy.node) {
            followed.former.push(copy);
        }
    }
    for copy in &mut followed.side_copies {
        copy.place = moved(&copy.place);
    }
    for copy in &mut followed.slot_copies {
        copy.place = moved(&copy.place);
    }
    for candidate in &mut followed.candidates {
        candidate.place = moved(&candidate.place);
    }
    (followed != *volume).then_some(followed)
}
