//! Reads and writes the records of one standby.
//!
//! Invariant: a standby follows a volume to a new epoch only through [`follow_switch`].

use std::sync::Arc;
use std::time::SystemTime;

use proto::copy::Copied;
use proto::model::{
    CopyId, CopyPurpose, Expiry, Node, NodeId, NodeState, OperationKind, SideCopy, Standby, Volume,
    VolumeName, VolumeOperation,
};
use raft_store::{Tables, Transaction};

use super::retention;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::rules::availability;
use crate::rules::volumes::{disks, edit as volumes};

/// Returns `None` once the copy was promoted or discarded.
pub fn side_copy<'a>(view: &'a Tables, standby: &Standby) -> Option<&'a SideCopy> {
    let copy = view.volumes().get(&standby.anchor)?.side_copy(&standby.id)?;
    (copy.expiry == Expiry::Never).then_some(copy)
}

/// Returns whether the volumes still have the data from which the standby was made.
pub fn has_source(view: &Tables, standby: &Standby) -> bool {
    let is_unchanged = |(name, epoch): (&VolumeName, &u64)| {
        view.volumes().get(name).is_none_or(|volume| volume.has_data() && volume.epoch == *epoch)
    };
    side_copy(view, standby).is_some() && standby.volumes.iter().all(is_unchanged)
}

pub fn is_ready(view: &Tables, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// Returns whether the node takes no tasks for a reason that often passes, as around a reboot.
pub fn is_away(view: &Tables, node: &Node) -> bool {
    !availability::accepts_tasks(view, node) || node.is_shutting_down()
}

/// Returns whether the node with the volume's current copy is ready.
pub fn is_reachable(view: &Tables, volume: &VolumeName) -> bool {
    view.volumes().get(volume).and_then(|volume| volume.node()).is_some_and(|node| is_ready(view, node))
}

/// Returns whether the volume's node is lost or drained, and a standby has its data.
pub fn awaits_promotion(view: &Tables, volume: &Volume) -> bool {
    let mut standbys = volume.side_copies.iter().filter_map(|copy| view.standbys().get(&copy.id));
    standbys.any(|standby| standby.as_of.is_some())
        && disks::is_down_or_drained(view, disks::node_of(view, volume))
}

pub fn edit(tx: &mut Transaction, id: &CopyId, change: impl FnOnce(&mut Standby)) {
    if let Some(mut standby) = tx.standbys().get(id).cloned().map(Arc::unwrap_or_clone) {
        change(&mut standby);
        tx.update(standby);
    }
}

/// Notes a new generation, and ends the copies of volumes that have left the group.
pub fn record_refresh(tx: &mut Transaction, copies: &CopySet, copied: &Copied, as_of: SystemTime) {
    let Some(standby) = tx.standbys().get(&copies.id).cloned() else { return };
    if let Some(mut others) = CopySet::by_id(tx, &copies.id) {
        others.volumes.retain(|name| !copies.volumes.contains(name));
        keep_for_history(tx, &standby, &others);
    }

    let members = side_copies::stored(tx, &copies.volumes);
    let volumes = members.map(|volume| (volume.id.clone(), volume.epoch)).collect();
    edit(tx, &copies.id, |standby| {
        standby.volumes = volumes;
        standby.as_of = Some(as_of);
        standby.is_superseded = false;
        standby.sent_bytes = copied.sent_bytes;
    });
}

/// Lets the standbys of the operation's volumes continue with the copy that `tx` has made current.
pub fn follow_switch(tx: &mut Transaction, operation: &VolumeOperation) {
    // The services now run on the node of the standby from which the revert has taken its data.
    if let OperationKind::Revert(revert) = &operation.kind
        && operation
            .volumes
            .iter()
            .any(|name| tx.standbys().get(&revert.copy).is_some_and(|it| it.anchor == *name))
    {
        end(tx, &revert.copy);
    }

    let is_concerned = |standby: &&Arc<Standby>| {
        operation.volumes.iter().any(|name| standby.volumes.contains_key(name))
            && has_source(tx.base(), standby)
    };
    // A restore that makes up for lost data may bring older data than the standby has.
    let may_follow = |standby: &&Arc<Standby>| match operation.kind {
        OperationKind::Promotion(_) | OperationKind::Move(_) => true,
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
        standby.is_superseded = true;
        standby.due_at = Some(tx.now());
        tx.update(standby);
    }
}

/// Ends the standby. Its copies stay for as long as it has promised to keep its history.
pub fn end(tx: &mut Transaction, id: &CopyId) {
    let Some(standby) = tx.standbys().get(id).cloned() else { return };
    if let Some(copies) = CopySet::by_id(tx, id) {
        keep_for_history(tx, &standby, &copies);
    }
    tx.remove(id);
}

/// Deletes the copies with this id that stay only for their history, and lets a standby end without leaving any.
pub fn give_up_history(tx: &mut Transaction, id: &CopyId) {
    edit(tx, id, |standby| standby.history = None);

    let Some(copies) = CopySet::by_id(tx, id) else { return };
    copies.edit(tx, |copy| {
        if copy.purpose == CopyPurpose::History {
            copy.expiry = Expiry::Discarded;
        }
    });
}

/// Leaves the copies alone that have left the standby before.
fn keep_for_history(tx: &mut Transaction, standby: &Standby, copies: &CopySet) {
    let end_of_history = retention::of(tx, standby).map(|policy| tx.now() + policy.keep);

    for name in &copies.volumes {
        let expires_at = end_of_history.filter(|_| standby.volumes.contains_key(name));
        volumes::change(tx, name, |volume| {
            let is_active = |copy: &&mut SideCopy| copy.id == standby.id && copy.expiry == Expiry::Never;
            let Some(copy) = volume.side_copies.iter_mut().find(is_active) else { return };

            copy.expiry = expires_at.map_or(Expiry::Discarded, Expiry::At);
            if expires_at.is_some() {
                copy.purpose = CopyPurpose::History;
                copy.taken_at = standby.as_of;
            }
        });
    }
}

/// Ends the standby, and has its copies deleted with their history.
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
            if copy.purpose == CopyPurpose::Standby {
                copy.purpose = CopyPurpose::Diverged;
                copy.taken_at = Some(as_of);
            }
        });
    }
    tx.remove(id);
}
