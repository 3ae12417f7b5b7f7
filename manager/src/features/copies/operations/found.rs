//! Records the side copies that a node has and a restored store lacks. Any of them may be the only data left,
//! so they never expire.

use std::time::SystemTime;

use proto::capabilities::Capability;
use proto::copy::{Inspect, SideCopyState};
use proto::model::{CopyId, CopyPurpose, NodeId, SideCopy, Volume, VolumeKind, VolumeName};
use raft_store::{Tables, Transaction};

use super::link::Link;
use crate::features::copies::state::side_copies::CopySet;
use crate::rules::capabilities;
use crate::rules::volumes::edit;

/// The most side copies of one node that count.
const MAX_COPIES: usize = 1000;
const MAX_NAME_BYTES: usize = 255;

/// Returns `None` if the node does not answer. It then keeps its copies, unrecorded.
pub async fn list(link: &Link, view: &Tables, node: &NodeId) -> Option<Vec<SideCopyState>> {
    let is_supported = view.node(node).is_some_and(|node| node.can(Capability::VolumeCopies))
        && capabilities::check(view, Capability::VolumeCopies).is_ok();
    if !is_supported {
        return None;
    }

    match link.inspect_with(node, Inspect { all_side_copies: true, ..Inspect::default() }).await {
        Ok(inspected) => Some(inspected.side_copies),
        Err(failure) => {
            tracing::warn!(%failure, "cannot list the side copies of a node");
            None
        }
    }
}

/// Drops the records of the snapshot's standbys that the node no longer has, as after their promotion.
pub fn forget_missing(tx: &mut Transaction, node: &NodeId, states: &[SideCopyState]) {
    let is_listed = |name: &VolumeName, id: &CopyId| {
        let mut references = states.iter().filter_map(|state| state.copy.as_ref());
        references.any(|it| it.id == id.as_str() && it.volume_name() == name.as_str())
    };

    for name in Vec::from_iter(tx.volumes().with_side_copies().map(|volume| volume.id.clone())) {
        let is_missing =
            |copy: &SideCopy| is_set_aside(copy) && copy.node() == node && !is_listed(&name, &copy.id);
        edit::change(tx, &name, |volume| volume.side_copies.retain(|copy| !is_missing(copy)));
    }
}

pub fn record(tx: &mut Transaction, node: &NodeId, states: &[SideCopyState]) {
    for state in states.iter().take(MAX_COPIES) {
        if let Some(volume) = with_copy(tx, node, state, tx.now()) {
            edit::save(tx, volume);
        }
    }
}

/// Returns `None` if the copy is known or malformed, or if its id belongs to another node.
fn with_copy(view: &Tables, node: &NodeId, state: &SideCopyState, now: SystemTime) -> Option<Volume> {
    let reference = state.copy.as_ref().filter(|reference| is_name(&reference.id))?;
    let id = CopyId::from(reference.id.as_str());
    let name = VolumeName::from(reference.volume_name());

    let mut volume = match view.volumes().get(&name) {
        Some(stored) => Volume::clone(stored),
        None if is_name(name.as_str()) => Volume::new(name, VolumeKind::Named),
        None => return None,
    };
    if CopySet::by_id(view, &id).is_some_and(|known| known.node != *node) {
        return None;
    }
    if volume.side_copy(&id).is_none() {
        volume.side_copies.push(SideCopy::new(id.clone(), view.node(node)?, CopyPurpose::Found));
    }

    // The snapshot has no generation of a standby.
    let is_unknown = |copy: &SideCopy| is_set_aside(copy) && copy.generation == 0;
    let copy = volume.side_copies.iter_mut().find(|copy| copy.id == id && is_unknown(copy))?;
    let taken_at = state.taken_at.and_then(|at| SystemTime::try_from(at).ok());
    copy.generation = state.generation;
    copy.taken_at = copy.taken_at.or(taken_at.filter(|at| (SystemTime::UNIX_EPOCH..=now).contains(at)));
    Some(volume)
}

fn is_set_aside(copy: &SideCopy) -> bool {
    copy.purpose == CopyPurpose::Found && !copy.may_be_live()
}

fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
}
