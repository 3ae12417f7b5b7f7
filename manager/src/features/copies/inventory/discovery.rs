//! Records the copies that nodes hold, and that the store lacks, such as after a restore from a backup.
//!
//! Invariant: a volume leaves its current copy only if that is gone, and no other stack's is touched.

use std::collections::BTreeMap;

use proto::model::{NameRule, Node, Slot, SlotMount, Volume, VolumeCopy, VolumeKind};
use proto::volume::InventoryItem;
use raft_store::{Tables, Transaction};

use super::survey::Survey;
use crate::rules::volumes::{disks, edit, slot_names};

/// The most items of one node that count.
pub(super) const MAX_ITEMS: usize = 1000;
const MAX_PATH_BYTES: usize = 4096;

/// Returns whether nodes may have copies that the store lacks. The first manager of a restored swarm is a new node.
pub fn is_due(view: &Tables, stack: &str) -> bool {
    let Some(stack) = view.stacks().by_name(stack) else { return true };
    view.nodes().managers().any(|manager| manager.meta.created_at > stack.rollout.started_at)
}

/// Returns the volumes that have got a former copy. One without a current copy is on several nodes, and none of them is known
/// to be the right one. A named volume without a copy in the store counts only if its name is one of the `patterns`, or
/// matches one in some slot. An empty `stack` stands for the volumes without an owner.
pub fn record(tx: &mut Transaction, stack: &str, survey: &Survey, patterns: &[String]) -> Vec<Volume> {
    let mut doubtful = Vec::new();
    for mut volume in with_new_copies(tx, stack, survey, patterns) {
        let is_only_copy = volume.current.is_none() && volume.former.len() == 1;
        if !volume.is_undecided() && (is_only_copy || has_moved(tx, survey, &volume)) {
            volume.current = volume.former.pop();
            volume.epoch += 1;
        } else if volume.former.len() > tx.volumes().get(&volume.id).map_or(0, |stored| stored.former.len()) {
            doubtful.push(volume.clone());
        }
        edit::save(tx, volume);
    }
    doubtful
}

/// Returns whether the volume has left its recorded node, and one other node has it, of which the store has never heard.
/// That node has joined since the store's backup.
fn has_moved(view: &Tables, survey: &Survey, volume: &Volume) -> bool {
    let [found] = &volume.former[..] else { return false };
    let is_new = view.volumes().get(&volume.id).is_some_and(|stored| stored.former.is_empty());
    // The survey may have come before a move, which leaves a side copy at its source.
    let was_source = volume.side_copies.iter().any(|copy| *copy.node() == found.node);
    let is_gone =
        survey.copy(view, volume).is_some_and(|holding| !holding.exists && holding.error.is_empty());
    is_new && is_gone && !was_source
}

fn with_new_copies(view: &Tables, stack: &str, survey: &Survey, patterns: &[String]) -> Vec<Volume> {
    let mut volumes = BTreeMap::new();
    for (node, report) in survey.reports.iter().filter_map(|(id, report)| Some((view.node(id)?, report))) {
        let of_stack = report.inventory.iter().filter(|item| item.stack == stack && !item.is_empty);
        let relevant = of_stack.filter_map(|item| Some((item, volume_of(view, stack, item, patterns)?)));
        for (item, known) in relevant.take(MAX_ITEMS) {
            let volume = volumes.entry(&item.name).or_insert(known);
            if !has_copy_on(view, volume, node) {
                volume.former.push(VolumeCopy { has_data: true, ..VolumeCopy::on(node) });
            }
        }
    }
    volumes.into_values().collect()
}

/// Data that is about to be set aside is still live, but the store knows it.
fn has_copy_on(view: &Tables, volume: &Volume, node: &Node) -> bool {
    let retiring = volume.side_copies.iter().filter(|copy| copy.may_be_live());
    let mut places = volume.copies().chain(retiring.map(|copy| &copy.place));
    places.any(|place| disks::is_on(view, place, &node.id))
}

/// Returns `None` for a volume that is not the stack's, that the user has released, or that a deploy looks up by its name.
fn volume_of(view: &Tables, stack: &str, item: &InventoryItem, patterns: &[String]) -> Option<Volume> {
    let name = item.name.as_str().into();
    let owner = (!stack.is_empty()).then(|| stack.into());
    let unowned = match view.volumes().get(&name).map(|stored| Volume::clone(stored)) {
        Some(stored) if stored.kind.host_path().is_some() => return None,
        Some(stored) if stored.owner == owner => {
            let is_sought = stored.epoch == 0 && patterns.contains(&item.name);
            return (is_sought || disks::node_of(view, &stored).is_some()).then_some(stored);
        }
        // `volume place` has chosen among several copies.
        Some(stored) if stored.owner.is_none() && stored.kind == VolumeKind::Named => stored,
        Some(_) => return None,
        None => Volume::new(name, VolumeKind::Named),
    };
    let kind = if patterns
        .iter()
        .any(|pattern| *pattern == item.name || slot_names::may_become(pattern, &item.name))
    {
        VolumeKind::Named
    } else {
        VolumeKind::Unnamed(slot_of(stack, item)?)
    };
    Some(Volume { owner, kind, ..unowned })
}

/// Each node has its own volume of a global service, whose slot is 0.
fn slot_of(stack: &str, item: &InventoryItem) -> Option<SlotMount> {
    let mount = SlotMount::of_volume(&item.name, &item.unnamed_at)?;
    let is_of_stack = stack.is_empty() || mount.service.starts_with(&format!("{stack}_"));
    let is_valid = NameRule::SERVICE.check(&mount.service).is_ok() && mount.path.len() <= MAX_PATH_BYTES;
    (is_of_stack && is_valid && mount.slot != Slot(0)).then_some(mount)
}
