//! Drains a node together with its volumes. The queued moves are all that the store keeps of such a drain.
//!
//! Invariant: each entry of the node's `inventory` moves, or is named. None is deleted unless the user has said so.

use proto::capabilities::Capability;
use proto::model::{Availability, Node, NodeId, NodeState, OperationId, OperationState, VolumeName};
use raft_store::{Tables, Transaction};

use super::{lifecycle, moving};
use crate::error::{Error, enumerate};
use crate::features::copies::inventory::survey::Survey;
use crate::features::copies::inventory::{self, Custody, Entry};
use crate::features::copies::state::group::{self, Group};
use crate::rules::availability;

pub(super) struct Order<'a> {
    pub node: &'a NodeId,
    /// The inventories of all nodes.
    pub survey: &'a Survey,
    pub options: moving::Options,
    /// Accepts that volumes end with their tasks.
    pub force: bool,
}

#[derive(Debug)]
pub(super) struct Drain {
    pub operations: Vec<OperationId>,
    /// A sentence for all data that does not move.
    pub left_out: Vec<String>,
}

impl Order<'_> {
    pub fn start(&self, tx: &mut Transaction) -> Result<Drain, Error> {
        let id = self.node;
        let mut node = Node::clone(tx.node(id).ok_or_else(|| Error::not_found("node", id))?);

        let mut entries = inventory::on_node(tx, self.survey, id);
        inventory::adopt(tx, &entries);
        let mut groups = group::on_node(tx, id)?;
        groups.retain(|group| !group.volumes.iter().any(VolumeName::is_per_node));
        if !groups.is_empty() {
            check_can_send(&node)?;
        }

        entries.retain(|entry| !groups.iter().any(|group| moves(group, entry)));
        if !self.force {
            self.check_nothing_is_deleted(tx, &node, &entries)?;
        }
        let mut left_out = inventory::abridge(entries.iter().map(|entry| fate(tx, &node, entry)).collect());
        left_out.extend(
            self.silence(&node).map(|reason| format!("other data may stay: node {} {reason}", node.name())),
        );

        node.spec.availability = Availability::Drain;
        tx.update(node);
        let moves = groups.iter().map(|group| moving::start_with(tx, group, None, self.options));
        Ok(Drain { operations: moves.collect::<Result<_, _>>()?, left_out })
    }

    fn check_nothing_is_deleted(&self, view: &Tables, node: &Node, staying: &[Entry]) -> Result<(), Error> {
        let name = node.name();
        let is_expected = node.status.state != NodeState::Down && node.can(Capability::VolumeObjects);
        if let Some(reason) = self.silence(node).filter(|_| is_expected) {
            return Err(Error::Precondition(format!(
                "cannot list the data on node {name}, which {reason}: try again, or add --force to move only what \
                 the managers know"
            )));
        }

        let doomed = Vec::from_iter(staying.iter().filter(|entry| entry.ends_with_task()));
        let Some(first) = doomed.first() else { return Ok(()) };
        Err(Error::Precondition(format!(
            "the drain of node {name} would delete {} ({}); add --force to drain it all the same",
            enumerate(&Vec::from_iter(doomed.iter().map(|entry| entry.subject(view)))),
            first.obstacle(view)
        )))
    }

    /// Says why the node has not listed its data.
    fn silence(&self, node: &Node) -> Option<&str> {
        let is_too_old = !node.can(Capability::VolumeObjects);
        let failure = self.survey.failures.get(&node.id).map(String::as_str);
        failure.or_else(|| is_too_old.then_some("is too old to list its volumes"))
    }
}

/// A host path within another one is a follower, and moves with that.
fn moves(group: &Group, entry: &Entry) -> bool {
    let is_member = group.volumes.contains(&entry.name) || group.followers.contains(&entry.name);
    is_member && matches!(entry.custody, Custody::Current | Custody::Idle { .. })
}

fn fate(view: &Tables, node: &Node, entry: &Entry) -> String {
    let subject = entry.subject(view);
    match entry.custody {
        Custody::Task { .. } => format!("{subject} is deleted with its task"),
        _ => format!("{subject} stays on {}: {}", node.name(), entry.obstacle(view)),
    }
}

fn check_can_send(node: &Node) -> Result<(), Error> {
    let obstacle = if node.status.state == NodeState::Down {
        availability::condition(node).to_owned()
    } else if !node.can(Capability::VolumeCopies) {
        format!("runs {}", node.software())
    } else {
        return Ok(());
    };
    Err(Error::Precondition(format!("node {} {obstacle}, so it cannot send its volumes", node.name())))
}

/// Cancels the moves that have not left the node yet.
pub fn cancel(tx: &mut Transaction, node: &NodeId, reason: &str) {
    let moves = tx.base().volume_operations().unfinished().filter(|it| it.drained_node() == Some(node));
    for operation in Vec::from_iter(moves.filter(|it| it.state != OperationState::Switched).cloned()) {
        lifecycle::cancel(tx, &operation, reason);
    }
}
