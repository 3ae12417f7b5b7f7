//! Decides which nodes owe an inventory after a restore from a backup, and records their answers.
//!
//! Invariant: a node's copies are recorded in the same transaction that ends the wait for that node.

use std::collections::BTreeMap;

use proto::capabilities::Capability;
use proto::model::{Mount, MountType, Node, NodeState, STACK_LABEL};
use proto::volume as wire;
use raft_store::{Tables, Transaction};

use super::operations::lifecycle;
use super::survey::{Questions, Survey};
use super::{affinity, disks, edit, inventory, slot_names};

/// The nodes of a round are written in one entry of the log.
const NODES_PER_ROUND: usize = 256;
/// Part of the reason of a task that waits for a node's inventory.
pub(crate) const NO_INVENTORY: &str = "has not listed its volumes yet";

pub fn demand_inventories(tx: &mut Transaction) {
    for node in Vec::from_iter(tx.nodes().iter().cloned()) {
        tx.update(Node { owes_inventory: true, ..Node::clone(&node) });
    }
}

/// The nodes have gone on since the backup, so a restore that it has caught must not swap their data again.
pub fn cancel_operations(tx: &mut Transaction) {
    for operation in Vec::from_iter(tx.volume_operations().unfinished().cloned()) {
        // A drain checks everything anew, and its tasks depend on it.
        if operation.drained_node().is_none() {
            lifecycle::cancel(tx, &operation, "the swarm was restored from a backup");
        }
    }
}

/// Returns a node that may yet report data, and for which tasks therefore wait.
pub(crate) fn awaited_node(view: &Tables) -> Option<&Node> {
    due_nodes(view).find(|node| !disks::is_lost(view, Some(node)))
}

/// The first manager has no description until it registers.
pub(super) fn due_nodes(view: &Tables) -> impl Iterator<Item = &Node> {
    let nodes = view.nodes().iter().map(|node| &**node).filter(|node| node.owes_inventory);
    nodes.filter(|node| node.description.is_none() || node.can(Capability::VolumeObjects))
}

/// The questions to the nodes that can answer now.
pub fn questions(view: &Tables) -> Questions {
    let request = wire::Survey { take_inventory: true, ..wire::Survey::default() };
    let ready = due_nodes(view).filter(|node| node.status.state == NodeState::Ready);
    let by_node = ready.take(NODES_PER_ROUND).map(|node| (node.id.clone(), request.clone())).collect();
    Questions { by_node, ..Questions::default() }
}

pub fn record(tx: &mut Transaction, survey: &Survey) {
    if edit::is_supported(tx) {
        for (stack, patterns) in placed_names(tx) {
            record_stack(tx, &stack, survey, &patterns);
        }
    }

    for node in Vec::from_iter(survey.reports.keys().filter_map(|id| tx.node(id).cloned())) {
        tx.update(Node { owes_inventory: false, ..Node::clone(&node) });
    }
}

fn record_stack(tx: &mut Transaction, stack: &str, survey: &Survey, patterns: &[String]) {
    for mut volume in inventory::record(tx, stack, survey, patterns) {
        // Nobody can be asked to choose. Any copy is better than an empty one, and the others are reported.
        if volume.current.is_none() {
            volume.current = volume.former.pop();
            volume.epoch += 1;
            edit::save(tx, volume);
        }
    }
}

/// The names of the volumes that hold tasks on a node, with placeholders for slots, by the stack that owns them.
/// Each stack has an entry, since its images may ask for unnamed volumes.
fn placed_names(view: &Tables) -> BTreeMap<String, Vec<String>> {
    let mut names = BTreeMap::<String, Vec<String>>::new();
    for spec in view.services().iter().map(|service| &service.spec).filter(|spec| !spec.mode.is_global()) {
        let stack = spec.annotations.stack().unwrap_or_default();
        names.entry(stack.into()).or_default();

        let is_placed = |mount: &&Mount| {
            let name = mount.source.as_str().into();
            affinity::of_mount(mount).is_some()
                || spec.volume_group.contains(&name)
                || view.volumes().get(&name).is_some_and(|volume| volume.is_pinned)
        };
        for mount in spec.task.container.mounts_of(MountType::Volume).filter(is_placed) {
            let owner = mount.volume_label(STACK_LABEL).filter(|owner| *owner == stack).unwrap_or_default();
            let pattern = slot_names::fill(&mount.source, ".Service.Name", &spec.annotations.name);
            names.entry(owner.into()).or_default().push(pattern);
        }
    }
    names
}
