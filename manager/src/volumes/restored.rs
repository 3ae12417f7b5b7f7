//! Takes the nodes' inventories after the swarm was restored from a backup, on the leader.
//!
//! Invariant: a node's copies are recorded in the same transaction that ends the wait for that node.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use proto::capabilities::Capability;
use proto::model::{Mount, MountType, Node, NodeState, STACK_LABEL};
use proto::volume as wire;
use raft_store::{Actor, Tables, Transaction};

use super::survey::{Questions, Survey};
use super::surveyor::Surveyor;
use super::{affinity, disks, edit, inventory, slot_names};
use crate::cluster::store_wait::until_found;
use crate::loops::reconcile::LeaderContext;

/// A node that was ready in the backup cannot answer until it has connected again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The nodes of a round are written in one entry of the log.
const NODES_PER_ROUND: usize = 256;

pub fn demand_inventories(tx: &mut Transaction) {
    for node in Vec::from_iter(tx.nodes().cloned()) {
        tx.update(Node { owes_inventory: true, ..Node::clone(&node) });
    }
}

/// Returns a node that may yet report data, and for which tasks therefore wait.
pub(crate) fn awaited_node(view: &Tables) -> Option<&Node> {
    due_nodes(view).find(|node| !disks::is_lost(view, Some(node)))
}

/// The first manager has no description until it registers.
fn due_nodes(view: &Tables) -> impl Iterator<Item = &Node> {
    let nodes = view.nodes().map(|node| &**node).filter(|node| node.owes_inventory);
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
    for spec in view.services().map(|service| &service.spec).filter(|spec| !spec.mode.is_global()) {
        let stack = spec.annotations.stack().unwrap_or_default();
        names.entry(stack.into()).or_default();

        let is_placed = |mount: &&Mount| {
            affinity::of_mount(mount).is_some() || spec.volume_group.contains(&mount.source.as_str().into())
        };
        for mount in spec.task.container.mounts_of(MountType::Volume).filter(is_placed) {
            let owner = mount.volume_label(STACK_LABEL).filter(|owner| *owner == stack).unwrap_or_default();
            let pattern = slot_names::fill(&mount.source, ".Service.Name", &spec.annotations.name);
            names.entry(owner.into()).or_default().push(pattern);
        }
    }
    names
}

pub(crate) async fn run(context: LeaderContext, surveyor: Surveyor) {
    context.term_ended.run_until_cancelled(take_inventories(&context, &surveyor)).await;
    // Only a restore demands inventories, and it begins a new term.
    context.term_ended.cancelled().await;
}

async fn take_inventories(context: &LeaderContext, surveyor: &Surveyor) {
    let store = &context.store;
    while let Round::Ask(questions) = until_found(store, |view| next_round(view)).await {
        let survey = surveyor.ask(&store.view(), &questions).await;
        let written = store.update_as_leader(&Actor::System, context.term, |tx| {
            record(tx, &survey);
            Ok::<_, Infallible>(())
        });
        if let Err(error) = written.await {
            tracing::warn!(%error, "cannot record the volumes that nodes hold");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

enum Round {
    Ask(Questions),
    AllAnswered,
}

/// Returns `None` while no node that is due can be asked.
fn next_round(view: &Tables) -> Option<Round> {
    if due_nodes(view).next().is_none() {
        return Some(Round::AllAnswered);
    }
    // Nothing can be recorded until the first manager has said what it can store.
    let is_registered = view.managers().all(|manager| manager.description.is_some());
    let questions = questions(view);
    (is_registered && !questions.is_empty()).then_some(Round::Ask(questions))
}
