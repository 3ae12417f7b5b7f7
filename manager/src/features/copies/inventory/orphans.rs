//! Records the named volumes of the services that a restored store lacks, so that they find their data when they are
//! created again. The first deploy of a stack asks the nodes itself.
//!
//! Such data counts as the slot copy of a removed service whose name is unknown.

use proto::capabilities::Capability;
use proto::model::{Node, Slot, SlotCopy, Volume, VolumeCopy, VolumeKind, VolumeName};
use proto::volume::InventoryItem;
use raft_store::{Tables, Transaction};

use super::GENERATED_NAME_DIGITS;
use super::discovery::MAX_ITEMS;
use super::survey::Survey;
use crate::rules::capabilities;
use crate::rules::volumes::{disks, edit, listing};

/// No service has this name.
const UNKNOWN_SERVICE: &str = "";

pub fn record(tx: &mut Transaction, survey: &Survey) {
    if capabilities::check(tx, Capability::SafeData).is_err() {
        return;
    }
    let used = Vec::from_iter(listing::users(tx).into_keys());

    for (id, report) in &survey.reports {
        let Some(node) = tx.node(id).cloned() else { continue };
        let is_unused = |item: &&InventoryItem| used.binary_search(&item.name.as_str().into()).is_err();
        let orphans = report.inventory.iter().filter(|item| is_ownerless(tx, item)).filter(is_unused);

        for item in Vec::from_iter(orphans.take(MAX_ITEMS)) {
            add_copy(tx, item.name.as_str().into(), &node);
        }
    }
}

/// Returns whether only [`record`] has written the volume's record.
pub fn is_orphan(volume: &Volume) -> bool {
    !volume.slot_copies.is_empty()
        && volume.slot_copies.iter().all(|copy| copy.service == UNKNOWN_SERVICE)
        && volume.owner.is_none()
        && !volume.is_pinned
}

fn is_ownerless(view: &Tables, item: &InventoryItem) -> bool {
    let is_named =
        item.unnamed_at.is_empty() && !item.ends_with_task && item.name.len() != GENERATED_NAME_DIGITS;
    let is_in_use = !item.container.is_empty() || view.task(&item.task_id.as_str().into()).is_some();
    is_named && !is_in_use && !item.is_empty && item.stack.is_empty()
}

fn add_copy(tx: &mut Transaction, name: VolumeName, node: &Node) {
    let mut volume = match tx.volumes().get(&name) {
        None => Volume::new(name, VolumeKind::Named),
        Some(stored) if is_orphan(stored) => Volume::clone(stored),
        Some(_) => return,
    };
    if volume.slot_copies.iter().any(|copy| disks::is_on(tx, &copy.place, &node.id)) {
        return;
    }

    let place = VolumeCopy { has_data: true, ..VolumeCopy::on(node) };
    volume.current = volume.slot_copies.is_empty().then(|| place.clone());
    volume.slot_copies.push(SlotCopy { service: UNKNOWN_SERVICE.into(), slot: Slot(1), place });
    edit::save(tx, volume);
}
