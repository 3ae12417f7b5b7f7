//! Lets new nodes take the places and the labels of lost ones.
//!
//! A lost node without a successor stays in the store, so that it may return, or a later machine succeed it.

use std::cmp::Reverse;

use proto::model::{Node, NodeId, NodeState, Service, Task, TaskState, Volume};
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::infra::nodes::replaced;
use crate::rules::availability::accepts_tasks;
use crate::rules::placement::is_eligible;
use crate::rules::volumes::edit;
use crate::rules::volumes::losses::{self, Losses};

/// The signs that a new node is meant to replace a lost one, the strongest first.
const SIGNS: [fn(&Node, &Node) -> bool; 4] = [
    has_same_disk,
    |new, lost| new.hostname().eq_ignore_ascii_case(lost.hostname()),
    |new, lost| new.status.addr == lost.status.addr,
    |_, lost| !lost.has_left(),
];

fn has_same_disk(new: &Node, lost: &Node) -> bool {
    new.disk().is_some() && new.disk() == lost.disk()
}

/// Marks a node as down, and removes its tasks, so that even services that never restart get new ones.
pub(super) fn give_up(tx: &mut Transaction, id: &NodeId) {
    if let Some(node) = tx.node(id).filter(|node| node.status.state != NodeState::Down) {
        let mut node = Node::clone(node);
        node.status.conclude(NodeState::Down, "the node has not returned since the recovery");
        tx.update(node);
    }

    // Work that is done must not run a second time.
    let is_result = |task: &Task| {
        task.status.state == TaskState::Complete
            || (task.job_iteration > 0 && task.status.state.is_terminal())
    };
    for task in Vec::from_iter(tx.tasks().by_node(id).filter(|task| !is_result(task)).cloned()) {
        tx.remove(&task.id);
    }
}

/// Returns sentences about what has changed.
pub(super) fn replace_nodes(tx: &mut Transaction) -> Result<Vec<String>, Error> {
    let losses = Losses::require(tx)?;
    let mut recovery = losses.recovery.clone();
    let mut notes = Vec::new();

    for (new, lost) in pairs(losses) {
        notes.push(format!("{} takes the place of the lost node {}.", new.name(), lost.name()));
        if has_same_disk(&new, &lost) {
            notes.push(
                "It has that node's disk, so it keeps its volumes, and no backup replaces them.".into(),
            );
        } else {
            replaced::remember(tx, &lost, &new);
        }
        tx.remove(&lost.id);
        tx.update(with_labels_of(&new, &lost));
        recovery.former_nodes.insert(lost.id, Some(new.id));
    }
    losses::record(tx, Some(recovery));

    while let Some((node, lender)) = helpful_labels(Losses::require(tx)?) {
        notes.push(format!("{} also gets the labels of the lost node {lender}.", node.name()));
        tx.update(node);
    }

    for volume in without_lost_places(Losses::require(tx)?) {
        edit::save(tx, volume);
    }
    side_copies::expire_checkpoints(tx, |view, id| CopySet::by_id(view, id).is_none());
    Ok(notes)
}

/// Pairs each new node that has no place yet with a lost one.
fn pairs(losses: Losses<'_>) -> Vec<(Node, Node)> {
    let Losses { view, recovery } = losses;
    let has_place =
        |id: &NodeId| recovery.former_nodes.iter().any(|(old, new)| old == id || new.as_ref() == Some(id));
    let ready = view.nodes().iter().filter(|node| node.status.state == NodeState::Ready);
    let mut newcomers = Vec::from_iter(ready.filter(|node| !has_place(&node.id)));
    newcomers.sort_by_key(|node| node.hostname().to_owned());

    let mut vacancies = Vec::from_iter(losses.nodes());
    vacancies.sort_by_cached_key(|node| {
        (node.has_left(), Reverse(view.volumes().by_node(&node.id).count()), node.hostname().to_owned())
    });

    let mut pairs = Vec::new();
    for is_match in SIGNS {
        newcomers.retain(|new| {
            let found = vacancies.iter().position(|lost| is_match(new, lost));
            pairs.extend(found.map(|index| (Node::clone(new), vacancies.remove(index).clone())));
            found.is_none()
        });
    }
    pairs
}

/// The node's own labels win.
fn with_labels_of(node: &Node, lost: &Node) -> Node {
    let mut labels = lost.spec.annotations.labels.to_map();
    labels.extend(node.spec.annotations.labels.to_map());

    let mut node = node.clone();
    node.spec.annotations.labels = labels.into();
    node
}

/// Finds a node that could run a stranded service if it had a lost node's labels, and would lose no other
/// service by them. Returns it with these labels, and the name of the lost node.
fn helpful_labels(losses: Losses<'_>) -> Option<(Node, String)> {
    let view = losses.view;
    let stranded = stranded_services(view);
    let suits = |service: &Service, node: &Node| is_eligible(view, &service.spec.task, node);

    losses.nodes().find_map(|lost| {
        usable_nodes(view).find_map(|node| {
            let labelled = with_labels_of(node, lost);
            let helps = stranded.iter().any(|service| suits(service, &labelled))
                && view.services().iter().all(|service| suits(service, &labelled) || !suits(service, node));
            helps.then(|| (labelled, lost.name().to_owned()))
        })
    })
}

pub(super) fn usable_nodes(view: &Tables) -> impl Iterator<Item = &Node> {
    view.nodes().iter().map(|node| &**node).filter(move |node| accepts_tasks(view, node))
}

/// The services that should run, and whose constraints or platform no node meets.
pub(super) fn stranded_services(view: &Tables) -> Vec<&Service> {
    let has_node = |service: &Service| usable_nodes(view).any(|it| is_eligible(view, &service.spec.task, it));
    expected_services(view).filter(|service| !has_node(service)).collect()
}

pub(super) fn expected_services(view: &Tables) -> impl Iterator<Item = &Service> {
    let services = view.services().iter().map(|service| &**service);
    services
        .filter(|service| !service.is_stopped() && service.spec.mode.replicas() != Some(0))
        .filter(|service| service.one_off.is_none() && !service.id.is_sandboxed())
}

/// All volumes, without the side copies and the empty placements on lost nodes. A node that returns lists its
/// side copies again.
fn without_lost_places(losses: Losses<'_>) -> Vec<Volume> {
    let mut volumes = Vec::from_iter(losses.view.volumes().iter().map(|volume| Volume::clone(volume)));
    for volume in &mut volumes {
        volume.side_copies.retain(|copy| copy.may_be_live() || !losses.has_copy(&copy.place));
        if !losses::holds_data(volume) {
            volume.current.take_if(|copy| losses.has_copy(copy));
        }
    }
    volumes
}
