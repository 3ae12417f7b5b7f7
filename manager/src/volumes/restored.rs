//! Takes the nodes' inventories after the swarm was restored from a backup, on the leader.
//!
//! Invariant: a node's copies are recorded in the same transaction that ends the wait for that node.

use std::convert::Infallible;
use std::time::Duration;

use proto::capabilities::Capability;
use proto::model::{Node, NodeState, Stack};
use proto::volume as wire;
use raft_store::{Actor, Tables, Transaction};

use super::survey::{Questions, Survey};
use super::surveyor::Surveyor;
use super::{disks, edit, inventory, slot_names};
use crate::reconcile::LeaderContext;
use crate::store_wait::until_found;

/// A node that was ready in the backup cannot answer until it has connected again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub fn demand_inventories(tx: &mut Transaction) {
    let nodes = Vec::from_iter(tx.nodes().map(|node| node.id.clone()));
    for stack in Vec::from_iter(tx.stacks().cloned()) {
        tx.update(Stack { inventories_due: nodes.clone(), ..Stack::clone(&stack) });
    }
}

/// Returns a node that may yet report data of the stack, and for which its tasks therefore wait.
pub(crate) fn awaited_node<'a>(view: &'a Tables, stack: &str) -> Option<&'a Node> {
    due_nodes(view, view.stack(stack)?).find(|node| !disks::is_lost(view, Some(node)))
}

/// The first manager has no description until it registers.
fn due_nodes<'a>(view: &'a Tables, stack: &'a Stack) -> impl Iterator<Item = &'a Node> {
    let nodes = stack.inventories_due.iter().filter_map(|id| view.node(id)).map(|node| &**node);
    nodes.filter(|node| node.description.is_none() || node.can(Capability::VolumeObjects))
}

/// The questions about each stack that nodes can answer now.
pub fn questions(view: &Tables) -> Vec<Questions> {
    let request = wire::Survey { take_inventory: true, ..wire::Survey::default() };
    let of_stacks = view.stacks().map(|stack| {
        let ready = due_nodes(view, stack).filter(|node| node.status.state == NodeState::Ready);
        let by_node = ready.map(|node| (node.id.clone(), request.clone())).collect();
        Questions { project: stack.id.to_string(), by_node, ..Questions::default() }
    });
    of_stacks.filter(|questions| !questions.is_empty()).collect()
}

pub fn record(tx: &mut Transaction, name: &str, survey: &Survey) {
    let Some(mut stack) = tx.stack(name).map(|stack| Stack::clone(stack)) else { return };

    if edit::is_supported(tx) {
        let patterns = placed_names(tx, name);
        for mut volume in inventory::record(tx, name, survey, &patterns) {
            // Nobody can be asked to choose. Any copy is better than an empty one, and the others are reported.
            if volume.current.is_none() {
                volume.current = volume.former.pop();
                volume.epoch += 1;
                edit::save(tx, volume);
            }
        }
    }

    stack.inventories_due.retain(|node| !survey.reports.contains_key(node));
    tx.update(stack);
}

/// The names of the volumes that hold the stack's tasks on a node, with placeholders for slots.
fn placed_names(view: &Tables, stack: &str) -> Vec<String> {
    let mut names = Vec::new();
    for service in view.services().filter(|service| service.spec.annotations.stack() == Some(stack)) {
        names.extend(service.spec.volume_group.iter().map(ToString::to_string));
        names.extend(slot_names::patterns(&service.spec).map(|(pattern, _)| pattern));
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
    while let Round::Ask(round) = until_found(store, |view| next_round(view)).await {
        for questions in round {
            let survey = surveyor.ask(&store.view(), &questions).await;
            if survey.reports.is_empty() {
                continue;
            }
            let written = store.update_as_leader(&Actor::System, context.term, |tx| {
                record(tx, &questions.project, &survey);
                Ok::<_, Infallible>(())
            });
            if let Err(error) = written.await {
                tracing::warn!(%error, stack = questions.project, "cannot record the volumes that nodes hold");
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

enum Round {
    Ask(Vec<Questions>),
    AllAnswered,
}

/// Returns `None` while no node that is due can be asked.
fn next_round(view: &Tables) -> Option<Round> {
    if view.stacks().all(|stack| due_nodes(view, stack).next().is_none()) {
        return Some(Round::AllAnswered);
    }
    // Nothing can be recorded until the first manager has said what it can store.
    let is_registered = view.managers().all(|manager| manager.description.is_some());
    let questions = questions(view);
    (is_registered && !questions.is_empty()).then_some(Round::Ask(questions))
}
