//! Reads and writes the records of one standby.
//!
//! Invariant: a standby follows a volume to a new epoch only through [`follow_switch`].

use std::sync::Arc;
use std::time::SystemTime;

use proto::copy::Copied;
use proto::model::{
    CopyId, CopyPurpose, NodeId, NodeState, OperationKind, SideCopy, Standby, Volume, VolumeName,
    VolumeOperation,
};
use raft_store::{Tables, Transaction};

use crate::volumes::disks;
use crate::volumes::side_copies::{self, CopySet};

/// A volume that only belongs to the group may be a spool folder, which is often empty. Below this size,
/// that does not count as a loss of data.
const SCRATCH_BYTES: u64 = 1 << 20;
/// The words in which a node refuses to copy a volume that has lost its data.
const SIGNS_OF_LOSS: [&str; 2] = ["is missing on this node", "although it had files"];

/// Returns `None` once the copy was promoted or discarded.
pub fn side_copy<'a>(view: &'a Tables, standby: &Standby) -> Option<&'a SideCopy> {
    let copy = view.volumes().get(&standby.anchor)?.side_copy(&standby.id)?;
    copy.expires_at.is_none().then_some(copy)
}

/// Returns whether the volumes still have the data from which the standby was made.
pub fn has_source(view: &Tables, standby: &Standby) -> bool {
    let is_unchanged = |(name, epoch): (&VolumeName, &u64)| {
        view.volumes().get(name).is_none_or(|volume| volume.has_data() && volume.epoch == *epoch)
    };
    side_copy(view, standby).is_some() && standby.volumes.iter().all(is_unchanged)
}

/// Returns whether the last refresh has found that the source lacks data that the standby has.
pub fn has_seen_loss(standby: &Standby) -> bool {
    standby.failure.as_ref().is_some_and(|cause| SIGNS_OF_LOSS.iter().any(|sign| cause.contains(sign)))
}

pub fn is_ready(view: &Tables, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// Returns whether the node with the volume's current copy is ready.
pub fn is_reachable(view: &Tables, volume: &VolumeName) -> bool {
    view.volumes().get(volume).and_then(|volume| volume.node()).is_some_and(|node| is_ready(view, node))
}

/// Returns whether the volume's node is lost or drained, and a standby has its data.
pub fn awaits_promotion(view: &Tables, volume: &Volume) -> bool {
    let mut standbys = volume.side_copies.iter().filter_map(|copy| view.standbys().get(&copy.id));
    standbys.any(|standby| standby.as_of.is_some()) && disks::is_lost(view, disks::node_of(view, volume))
}

pub fn edit(tx: &mut Transaction, id: &CopyId, change: impl FnOnce(&mut Standby)) {
    if let Some(mut standby) = tx.standbys().get(id).cloned().map(Arc::unwrap_or_clone) {
        change(&mut standby);
        tx.update(standby);
    }
}

/// Notes a new generation, and discards the copies of volumes that have left the group.
pub fn record_refresh(tx: &mut Transaction, copies: &CopySet, copied: &Copied, as_of: SystemTime) {
    let is_filled = |volume: &&Volume| {
        let tolerated = if volume.standby.is_some() { 0 } else { SCRATCH_BYTES };
        copied.size_bytes.get(volume.id.as_str()).is_some_and(|size| *size > tolerated)
    };
    let members = Vec::from_iter(side_copies::stored(tx, &copies.volumes));
    let volumes = members.iter().map(|volume| (volume.id.clone(), volume.epoch)).collect();
    let filled_volumes = members.into_iter().filter(is_filled).map(|volume| volume.id.clone()).collect();

    edit(tx, &copies.id, |standby| {
        standby.volumes = volumes;
        standby.filled_volumes = filled_volumes;
        standby.as_of = Some(as_of);
        standby.is_superseded = false;
        standby.sent_bytes = copied.sent_bytes;
    });

    if let Some(mut others) = CopySet::by_id(tx, &copies.id) {
        others.volumes.retain(|name| !copies.volumes.contains(name));
        others.discard(tx);
    }
}

/// Lets the standbys of the operation's volumes continue with the copy that `tx` has made current.
pub fn follow_switch(tx: &mut Transaction, operation: &VolumeOperation) {
    let is_concerned = |standby: &&Arc<Standby>| {
        operation.volumes.iter().any(|name| standby.volumes.contains_key(name))
            && has_source(tx.base(), standby)
    };
    // A restore that makes up for lost data may bring older data than the standby has.
    let may_follow = |standby: &&Arc<Standby>| match operation.kind {
        OperationKind::Promotion(_) => true,
        OperationKind::Move(_) => !has_seen_loss(standby) || side_copy(tx, standby).is_none(),
        _ => standby.failure.is_none() && is_reachable(tx.base(), &standby.anchor),
    };
    let following = Vec::from_iter(tx.standbys().iter().filter(is_concerned).filter(may_follow).cloned());

    for mut standby in following.into_iter().map(Arc::unwrap_or_clone) {
        if side_copy(tx, &standby).is_none() {
            tx.remove(&standby.id);
            continue;
        }

        for (name, epoch) in &mut standby.volumes {
            *epoch = tx.volumes().get(name).map_or(*epoch, |volume| volume.epoch);
        }
        if !matches!(operation.kind, OperationKind::Move(_)) {
            standby.filled_volumes.clear();
        }
        standby.is_superseded = true;
        standby.due_at = Some(tx.now());
        tx.update(standby);
    }
}

/// Ends the standby, and has its copies deleted.
pub fn discard(tx: &mut Transaction, id: &CopyId) {
    if let Some(copies) = CopySet::by_id(tx, id) {
        copies.discard(tx);
    }
    tx.remove(id);
}

/// Ends the standby, but keeps its last generation until the user removes it.
pub fn set_aside(tx: &mut Transaction, id: &CopyId) {
    let Some(as_of) = tx.standbys().get(id).and_then(|standby| standby.as_of) else {
        return discard(tx, id);
    };

    if let Some(copies) = CopySet::by_id(tx, id) {
        copies.edit(tx, |copy| {
            copy.purpose = CopyPurpose::Diverged;
            copy.taken_at = Some(as_of);
        });
    }
    tx.remove(id);
}
