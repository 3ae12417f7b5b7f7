//! Changes volumes in a transaction.
//!
//! Invariant: while a manager lacks the capability, each stored volume is a named one with a current copy.

use std::path::Path;

use proto::capabilities::Capability;
use proto::model::{CopySettings, Node, NodeId, Volume, VolumeCopy, VolumeKind, VolumeName};
use raft_store::{Tables, Transaction};

use super::disks;
use crate::error::Error;

/// Returns whether all managers can store more than the placement of a named volume.
pub fn is_supported(view: &Tables) -> bool {
    view.nodes().managers().all(|manager| manager.can(Capability::VolumeObjects))
}

/// Returns whether a manager of 0.3.0 would lose nothing that matters.
pub(crate) fn is_plain_placement(volume: &Volume) -> bool {
    volume.kind == VolumeKind::Named && volume.current.is_some() && volume.driver.is_none()
}

pub(crate) fn uses_copies(volume: &Volume) -> bool {
    !volume.side_copies.is_empty()
        || volume.is_pinned
        || volume.standby.is_some()
        || volume.copy_settings != CopySettings::default()
}

/// Writes nothing if the store has the same.
pub fn save(tx: &mut Transaction, volume: Volume) {
    let stored = tx.get(&(&volume.id).into());
    match stored.as_ref().and_then(|object| object.as_volume()) {
        None => {
            // Two requests may record a volume at once. The later one then starts again, and finds it.
            tx.expect_unchanged(&volume.id);
            tx.create(volume);
        }
        Some(stored) => {
            let volume = Volume { meta: stored.meta, ..volume };
            if **stored != volume {
                tx.update(volume);
            }
        }
    }
}

/// Does nothing if the store lacks the volume.
pub fn change(tx: &mut Transaction, name: &VolumeName, change: impl FnOnce(&mut Volume)) {
    if let Some(mut volume) = tx.volumes().get(name).map(|stored| Volume::clone(stored)) {
        change(&mut volume);
        save(tx, volume);
    }
}

/// Removes the record. If the volume has side copies, which must keep an owner, it only loses its places.
pub fn forget(tx: &mut Transaction, name: &VolumeName) {
    if tx.volumes().get(name).is_none_or(|volume| volume.side_copies.is_empty()) {
        return tx.remove(name);
    }
    change(tx, name, |volume| {
        volume.current = None;
        volume.former.clear();
        volume.slot_copies.clear();
        volume.candidates.clear();
        volume.writer_images.clear();
        volume.is_from_mount = false;
    });
}

/// Like [`save`], but removes a record that says nothing any more.
pub fn save_or_remove(tx: &mut Transaction, volume: Volume) {
    let bare = Volume { meta: volume.meta, ..Volume::new(volume.id.clone(), volume.kind.clone()) };
    if volume == bare { tx.remove(&volume.id) } else { save(tx, volume) }
}

/// Lets the next task with this volume choose any node. A volume that has no current copy is forgotten. If replicas have
/// copies on several nodes, and some of these are away, the others keep theirs.
pub fn release(tx: &mut Transaction, name: &VolumeName) -> Result<(), Error> {
    let stored = tx.volumes().get(name).ok_or_else(|| Error::not_found("placement of volume", name))?;
    let mut volume = Volume::clone(stored);
    for folder in folders_of_project(tx, &volume) {
        forget(tx, &folder);
    }

    if volume.current.is_none() && !volume.slot_copies.is_empty() {
        let is_away = |copy: &VolumeCopy| disks::is_down_or_drained(tx, disks::holder(tx, copy));
        let are_some_away = volume.slot_copies.iter().any(|copy| is_away(&copy.place));
        volume.release_slots(|copy| !are_some_away || is_away(copy));
        tx.update(volume);
        return Ok(());
    }

    // The released copy is remembered where a task's next report would otherwise bring it back.
    let is_reported = volume.kind.slot_mount().is_some() || !volume.slot_copies.is_empty();
    if volume.current.is_none() || (volume.owner.is_none() && !is_reported) || !is_supported(tx) {
        forget(tx, name);
        return Ok(());
    }
    volume.release();
    volume.candidates.clear();
    tx.update(volume);
    Ok(())
}

/// If the volume is a project that is used in place, returns its mounted folders. The next deploy records them again.
pub(crate) fn folders_of_project(view: &Tables, volume: &Volume) -> Vec<VolumeName> {
    let directory = volume.kind.host_path().filter(|_| volume.kind.is_whole_project());
    let Some((owner, directory)) = volume.owner.as_ref().zip(directory) else { return Vec::new() };

    let is_within = |kind: &VolumeKind| matches!(kind, VolumeKind::HostPath { path, project_path: None } if Path::new(path).starts_with(directory));
    view.volumes()
        .host_paths_of(owner.as_str())
        .filter(|it| is_within(&it.kind))
        .map(|it| it.id.clone())
        .collect()
}

/// Notes that a node no longer has its copy. Returns false if it had none.
pub fn drop_copy(tx: &mut Transaction, name: &VolumeName, node: &NodeId) -> bool {
    let stored = tx.volumes().get(name).filter(|volume| volume.live_places().any(|copy| copy.node == *node));
    let Some(mut volume) = stored.map(|volume| Volume::clone(volume)) else { return false };
    volume.current.take_if(|copy| copy.node == *node);
    volume.former.retain(|copy| copy.node != *node);
    volume.slot_copies.retain(|copy| copy.place.node != *node);
    volume.candidates.retain(|candidate| candidate.place.node != *node);

    if volume.live_places().next().is_none() || (volume.current.is_none() && !is_supported(tx)) {
        forget(tx, name);
    } else {
        tx.update(volume);
    }
    true
}

/// Gives the copies of a node to the one that takes its place. They keep their disk, by which they move on if that node turns
/// out to be another machine.
pub fn pass_on(tx: &mut Transaction, from: &NodeId, to: &Node) {
    for name in Vec::from_iter(tx.volumes().iter().map(|volume| volume.id.clone())) {
        change(tx, &name, |volume| {
            places_mut(volume).filter(|copy| copy.node == *from).for_each(|copy| copy.node = to.id.clone());
        });
    }
}

/// The places of all copies: the current one, former ones, slot copies, side copies and candidates.
pub(crate) fn places_mut(volume: &mut Volume) -> impl Iterator<Item = &mut VolumeCopy> {
    let of_side_copies = volume.side_copies.iter_mut().map(|copy| &mut copy.place);
    let of_candidates = volume.candidates.iter_mut().map(|candidate| &mut candidate.place);
    let of_slots = volume.slot_copies.iter_mut().map(|copy| &mut copy.place);
    volume
        .current
        .iter_mut()
        .chain(&mut volume.former)
        .chain(of_slots)
        .chain(of_side_copies)
        .chain(of_candidates)
}
