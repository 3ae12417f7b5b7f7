//! Decides which nodes owe an inventory after a restore from a backup, and records their answers.
//!
//! A round has two steps. The nodes that are due list their volumes. If that casts doubt on the current copy of a
//! volume, all ready nodes then say when theirs was last written. A volume with one of these `candidates` follows it,
//! and a volume with several waits for a person's `choice`.
//!
//! Invariant: a node's copies are recorded in the same transaction that ends the wait for that node.

use std::collections::{BTreeMap, BTreeSet};

use proto::capabilities::Capability;
use proto::model::{
    Candidate, Mount, MountType, Node, NodeState, STACK_LABEL, Task, TaskState, Volume, VolumeKind,
    VolumeName,
};
use proto::volume as wire;
use raft_store::{Tables, Transaction};

use crate::features::copies::inventory::candidates::{self, Namesakes, Sightings};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::inventory::{discovery, orphans};
use crate::features::copies::operations::lifecycle;
use crate::features::copies::state::{choice, group};
use crate::rules::capabilities;
use crate::rules::volumes::{affinity, disks, edit, holds, slot_names};

/// The nodes of a round are written in one entry of the log.
const NODES_PER_ROUND: usize = 256;

/// A change of the copy that tasks get.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    /// Only this node has the volume.
    Follow { volume: VolumeName, node: String },
    /// The volume's tasks stop until a person has chosen.
    Ask { volume: VolumeName, facts: String },
}

pub fn demand_inventories(tx: &mut Transaction) {
    for node in Vec::from_iter(tx.nodes().iter().cloned()) {
        tx.update(Node { owes_inventory: true, ..Node::clone(&node) });
    }
}

/// While a node of the snapshot is missing, a new one may be its machine, as a former manager is that joins again.
pub(crate) fn demand_inventory_of_newcomer(tx: &mut Transaction, node: &mut Node) {
    let Some(missing) = disks::unlisted_nodes(tx).next().map(|missing| missing.id.clone()) else { return };
    // The leader stops asking once no node is missing.
    tx.expect_unchanged(missing);
    node.owes_inventory = true;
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

/// Returns whether a node may have data of the task that the store lacks, or newer data than it knows.
pub(crate) fn concerns(view: &Tables, task: &Task) -> bool {
    task.service_annotations.stack().is_some()
        || affinity::plain_names(&task.spec).next().is_some()
        || !affinity::of(view, task).is_empty()
}

/// The questions of the first step, to the nodes that can answer now.
pub fn questions(view: &Tables) -> Questions {
    let ready = disks::unlisted_nodes(view).filter(|node| node.status.state == NodeState::Ready);
    ask(ready.take(NODES_PER_ROUND), &request(view))
}

/// The questions of the second step. Their answers replace those in `first`.
pub fn follow_up(view: &Tables, first: &Survey) -> Questions {
    let mut doubtful = Sightings::of(first).doubtful(view);
    doubtful.retain(|name| candidates::namesakes(view, name).is_some() || is_in_a_stack(first, name));
    if doubtful.is_empty() {
        return Questions::default();
    }

    // The wait for a node must not end in a round that has not looked at all of its news.
    let may_answer = |node: &&Node| !node.owes_inventory || first.reports.contains_key(&node.id);
    let nodes = view.nodes().iter().map(|node| &**node).filter(may_answer);
    let find_last_writes = doubtful.into_iter().map(Into::into).collect();
    ask(
        nodes.filter(|node| node.status.state == NodeState::Ready),
        &wire::Survey { find_last_writes, ..request(view) },
    )
}

fn is_in_a_stack(survey: &Survey, name: &VolumeName) -> bool {
    survey.inventory().any(|(_, item)| item.name == name.as_str() && !item.stack.is_empty())
}

fn request(view: &Tables) -> wire::Survey {
    let movable = view.volumes().iter().filter(|volume| volume.has_data() && !volume.kind.is_in_place());
    let paths =
        movable.filter_map(|volume| Some((volume.id.to_string(), volume.kind.host_path()?.to_owned())));
    wire::Survey {
        take_inventory: true,
        in_detail: true,
        host_paths: paths.collect(),
        ..wire::Survey::default()
    }
}

fn ask<'a>(nodes: impl Iterator<Item = &'a Node>, request: &wire::Survey) -> Questions {
    let by_node = nodes.map(|node| (node.id.clone(), request.clone())).collect();
    Questions { by_node, ..Questions::default() }
}

pub fn record(tx: &mut Transaction, survey: &Survey) -> Vec<Decision> {
    let decisions = if edit::is_supported(tx) { record_copies(tx, survey) } else { Vec::new() };

    let answered = survey.reports.keys().filter_map(|id| tx.node(id)).filter(|node| node.owes_inventory);
    for node in Vec::from_iter(answered.cloned()) {
        tx.update(Node { owes_inventory: false, ..Node::clone(&node) });
    }
    decisions
}

fn record_copies(tx: &mut Transaction, survey: &Survey) -> Vec<Decision> {
    let sightings = Sightings::of(survey);
    let doubtful = sightings.doubtful(tx);
    for (stack, patterns) in placed_names(tx) {
        discovery::record(tx, &stack, survey, &patterns);
    }

    let mut decisions = Vec::new();
    let mut changed = BTreeSet::new();
    for name in doubtful {
        if let Some(decision) = reconsider(tx, &sightings, &name) {
            decisions.push(decision);
            changed.insert(name);
        }
    }
    stop_misplaced_tasks(tx, &changed);
    orphans::record(tx, survey);
    decisions
}

fn reconsider(tx: &mut Transaction, sightings: &Sightings<'_>, name: &VolumeName) -> Option<Decision> {
    let stored_in = |view: &Tables| match view.volumes().get(name) {
        Some(stored) => Volume::clone(stored),
        None => Volume::new(name.clone(), VolumeKind::Named),
    };
    let before = stored_in(tx.base());
    let mut volume = stored_in(tx);

    let namesakes = candidates::namesakes(tx, name)?;
    let candidates = sightings.candidates(tx, &before, namesakes);
    let is_current = |candidate: &Candidate| {
        before.current.as_ref().is_some_and(|copy| disks::is_on(tx, copy, &candidate.place.node))
    };

    match &candidates[..] {
        [only] if !only.was_former && !is_current(only) => {
            let node = tx.node(&only.place.node).cloned()?;
            pin_if_loose(&mut volume, namesakes);
            follow(tx, volume, &node);
            Some(Decision::Follow { volume: name.clone(), node: node.name().into() })
        }
        [] | [Candidate { was_former: false, .. }] => {
            edit::change(tx, name, |volume| volume.candidates.clear());
            None
        }
        // A manager of 0.4 would forget the question. The other copies are reported as left behind.
        _ if capabilities::check(tx, Capability::DataInventory).is_err() => None,
        _ => {
            pin_if_loose(&mut volume, namesakes);
            offer(tx, &mut volume, candidates);
            let facts = choice::facts(tx, &volume);
            edit::save(tx, volume);
            lifecycle::cancel_all(tx, std::slice::from_ref(name), "another copy may be the current one");
            Some(Decision::Ask { volume: name.clone(), facts })
        }
    }
}

/// Makes all replicas follow the current copy. Their own copies are among the candidates, or gone.
fn pin_if_loose(volume: &mut Volume, namesakes: Namesakes) {
    if namesakes == Namesakes::Loose {
        volume.is_pinned = true;
        volume.slot_copies.clear();
    }
}

/// The recorded copy is no candidate, so it is gone or has no data.
fn follow(tx: &mut Transaction, mut volume: Volume, node: &Node) {
    let group = group::of_volume(tx, &volume.id).ok();

    volume.current.take_if(|copy| copy.node != node.id);
    volume.candidates.clear();
    volume.find_on(node);
    edit::save(tx, volume);

    if let Some(group) = group {
        choice::lead_followers(tx, &group, node);
    }
}

/// Records each candidate as a copy. One of them counts as current meanwhile, so that the volume keeps its group.
fn offer(view: &Tables, volume: &mut Volume, candidates: Vec<Candidate>) {
    let is_on = |copy: &_, candidate: &Candidate| disks::is_on(view, copy, &candidate.place.node);
    volume.current.take_if(|copy| !copy.has_data || !candidates.iter().any(|it| is_on(copy, it)));

    for candidate in &candidates {
        if volume.current.is_none() {
            volume.former.retain(|copy| !is_on(copy, candidate));
            volume.current = Some(candidate.place.clone());
            volume.epoch += 1;
        } else if !volume.copies().any(|copy| is_on(copy, candidate)) {
            volume.former.push(candidate.place.clone());
        }
    }
    volume.candidates = candidates;
}

/// Stops the tasks that would write to a copy which is not, or may not be, the current one.
fn stop_misplaced_tasks(tx: &mut Transaction, volumes: &BTreeSet<VolumeName>) {
    if volumes.is_empty() {
        return;
    }

    let is_misplaced = |task: &Task| {
        let claimed = affinity::of(tx, task).into_iter().filter(|claim| volumes.contains(&claim.name));
        let mut stored = claimed.filter_map(|claim| tx.volumes().get(&claim.name));
        stored.any(|volume| volume.is_undecided() || volume.node() != task.node.as_ref())
    };
    let live = tx.tasks().iter().filter(|task| task.is_placed() && task.desired <= TaskState::Running);
    let misplaced = live.filter(|task| !holds::is_running_job(task) && is_misplaced(task));

    for task in Vec::from_iter(misplaced.map(|task| Task::clone(task))) {
        tx.update(Task { desired: TaskState::Shutdown, ..task });
    }
}

/// The names of the volumes that hold tasks on a node, with placeholders for slots, by the stack that owns them.
/// Each stack has an entry, and so have the services without one, since images may ask for unnamed volumes.
fn placed_names(view: &Tables) -> BTreeMap<String, Vec<String>> {
    let mut names = BTreeMap::from([(String::new(), Vec::new())]);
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
