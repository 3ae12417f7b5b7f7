//! Moves a group to another node, and stops its tasks only for the last changes.
//!
//! 1. Choose and check the target, and record the incoming copies.
//! 2. Pull the images there, and copy while the tasks run.
//! 3. Hold the volumes, which stops the tasks, and copy the rest.
//! 4. [Switch](super::switch).
//!
//! Each attempt starts from the beginning, and the nodes skip what is already there. One that finds the hold skips step 2.

use std::time::Duration;

use proto::copy::copy_group::Mode;
use proto::copy::{CopyGroup, Inspected};
use proto::model::{
    CopyOptions, CopyPurpose, Expiry, Move, NodeId, NodeState, OperationId, OperationKind, OperationState,
    Volume,
};
use raft_store::{Tables, Transaction};

use super::attempt::Attempt;
use super::describe::{node_name, volume_names};
use super::failure::Failure;
use super::{lifecycle, link, preflight, preserving};
use crate::error::Error;
use crate::features::copies::state::destination;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::rules::availability;
use crate::rules::volumes::holds;

/// The most nodes that one attempt of a drain asks for room.
const MAX_CANDIDATES: usize = 8;

/// Overrides the settings of the volumes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub keep: Option<Duration>,
    pub bytes_per_second: Option<u64>,
}

pub fn start(tx: &mut Transaction, group: &Group, to: &NodeId) -> Result<OperationId, Error> {
    start_with(tx, group, Some(to), Options::default())
}

/// Joins the same move if that is under way, and ends its backoff. `to` is `None` in a drain.
pub(super) fn start_with(
    tx: &mut Transaction,
    group: &Group,
    to: Option<&NodeId>,
    options: Options,
) -> Result<OperationId, Error> {
    let Some((id, order)) = under_way(tx, group, to) else {
        let order = Move {
            from: group.node.clone(),
            to: to.cloned(),
            keep: options.keep.unwrap_or_else(|| side_copies::keep_time(tx, &group.volumes)),
            bytes_per_second: options
                .bytes_per_second
                .unwrap_or_else(|| side_copies::bytes_per_second(tx, &group.volumes)),
        };
        return lifecycle::start_on(tx, group, OperationKind::Move(order));
    };

    let has_other_options = options.keep.is_some_and(|keep| keep != order.keep)
        || options.bytes_per_second.is_some_and(|limit| limit != order.bytes_per_second);
    if has_other_options {
        return Err(Error::Precondition(format!(
            "this move is under way with other options: run \"swarmctl volume operation cancel {id}\" first, \
             which keeps the data that it has sent"
        )));
    }

    lifecycle::edit(tx, &id, |operation| {
        operation.failures = 0;
        operation.retry_at = None;
    });
    Ok(id)
}

pub(super) fn under_way(view: &Tables, group: &Group, to: Option<&NodeId>) -> Option<(OperationId, Move)> {
    let mut operations = group.volumes.iter().flat_map(|name| view.volume_operations().by_volume(name));
    operations.find_map(|operation| {
        let OperationKind::Move(order) = &operation.kind else { return None };
        let is_same = order.to.as_ref() == to && (to.is_some() || order.from == group.node);
        is_same.then(|| (operation.id.clone(), order.clone()))
    })
}

pub(crate) async fn run(attempt: &Attempt<'_>, order: &Move) -> Result<(), Failure> {
    let group = current_group(attempt).await?;
    if order.to.as_ref().map_or(group.node != order.from, |to| *to == group.node) {
        return end_early(attempt, &group).await;
    }

    let target = choose_target(attempt, order, &group).await?;
    let copies = incoming_copies(attempt, &group, &target).await?;

    // A new leader may find the tasks stopped already.
    if !holds::is_imposed(&attempt.view(), attempt.operation) {
        let name = node_name(&attempt.view(), &target);
        attempt.announce(format!("pulling the images on {name}"));
        attempt.link.pull_images(&target, &group.services).await?;
        preserving::preserve(attempt, &copies).await?;

        attempt.announce(format!("copying to {name}"));
        copy_while_running(attempt, order, &group.node, &copies).await?;
        recheck(attempt, &group.node, &target).await?;
    }

    attempt.hold().await?;
    attempt.announce("copying the rest");
    let copied = attempt.link.copy(&group.node, &copies, Mode::Stopped).await?;

    recheck(attempt, &group.node, &target).await?;
    attempt.switch(&copies, copied.generation, OldData::Replaced { keep: order.keep }).await
}

/// A deploy may change the group. The operation then queues again, since a new member may be busy.
async fn current_group(attempt: &Attempt<'_>) -> Result<Group, Failure> {
    let operation = attempt.operation;
    let group = operation.volumes.iter().find_map(|name| group::of_volume(&attempt.view(), name).ok());
    let Some(group) = group else {
        let reason = "the volume was removed or released";
        attempt.save(|tx| lifecycle::end(tx, &operation.id, OperationState::Cancelled, reason)).await?;
        return Err(Failure::Permanent(reason.into()));
    };
    if group.volumes == operation.volumes {
        return Ok(group);
    }

    // The client's rights were checked for the stack, and for the host paths that it had then.
    let is_new_path =
        |volume: &Volume| volume.kind.host_path().is_some() && !operation.volumes.contains(&volume.id);
    let has_outgrown_request = (operation.stack.is_some() && group.stack != operation.stack)
        || side_copies::stored(&attempt.view(), &group.volumes).any(is_new_path);
    let change = format!("the group has changed to {}", volume_names(&group.volumes));
    if has_outgrown_request {
        return Err(Failure::Permanent(format!("{change}: start the move again")));
    }

    let regroup = |tx: &mut Transaction| {
        lifecycle::requeue(tx, operation);
        lifecycle::edit(tx, &operation.id, |operation| operation.volumes.clone_from(&group.volumes));
        group.pin(tx);
    };
    attempt.save(regroup).await?;
    Err(Failure::Transient(change))
}

/// Ends a move whose volumes are already where it would take them, with or without their data.
async fn end_early(attempt: &Attempt<'_>, group: &Group) -> Result<(), Failure> {
    let view = attempt.view();
    let names = volume_names(&group.volumes);
    let node = node_name(&view, &group.node);

    let is_left_behind = |volume: &Volume| volume.kind.host_path().is_none() && !volume.former.is_empty();
    if side_copies::stored(&view, &group.volumes).any(is_left_behind) {
        let reason = format!("tasks now use another copy of {names}, on {node}: see \"swarmctl status\"");
        return attempt
            .save(|tx| lifecycle::end(tx, &attempt.operation.id, OperationState::Failed, &reason))
            .await;
    }
    attempt.finish(&format!("The data of {names} is already on {node}."), |_| {}).await
}

async fn choose_target(attempt: &Attempt<'_>, order: &Move, group: &Group) -> Result<NodeId, Failure> {
    attempt.announce("checking the nodes");
    let (source, candidates) = match &order.to {
        // The request has measured the data, and the target checks its space again while it receives.
        Some(to) => (attempt.link.inspect(&group.node, &group.volumes).await?, vec![to.clone()]),
        None => (attempt.link.measure(&group.node, &group.volumes).await?, candidates(attempt, group)),
    };
    preflight::check_source(&attempt.view(), &group.node, &source)?;

    let mut first_failure = None;
    for node in candidates {
        match check_target(attempt, group, &node, &source).await {
            Ok(()) => return Ok(node),
            Err(failure) => _ = first_failure.get_or_insert(failure),
        }
    }
    Err(first_failure.unwrap_or_else(|| Failure::Transient("no other node is ready and active".into())))
}

/// Nodes that have a part of the data come first. If no node fits, any other one shows why.
fn candidates(attempt: &Attempt<'_>, group: &Group) -> Vec<NodeId> {
    let view = attempt.view();
    let mut nodes = destination::candidates(&view, group, attempt.store.clock().now());
    nodes.sort_by_cached_key(|node| preflight::base(&view, group, &node.id).is_none());

    if nodes.is_empty() {
        let mut others = view.nodes().iter().map(|node| &**node).filter(|node| node.id != group.node);
        nodes.extend(others.find(|node| availability::accepts_tasks(&view, node)));
    }
    nodes.iter().take(MAX_CANDIDATES).map(|node| node.id.clone()).collect()
}

async fn check_target(
    attempt: &Attempt<'_>,
    group: &Group,
    node: &NodeId,
    source: &Inspected,
) -> Result<(), Failure> {
    check_fit(attempt, group, node)?;
    attempt.retire(node, |_| true).await?;

    let target = attempt.link.inspect(node, &group.volumes).await?;
    preflight::check_target(&attempt.view(), group, node, source, &target)
}

fn check_fit(attempt: &Attempt<'_>, group: &Group, target: &NodeId) -> Result<(), Failure> {
    let view = attempt.view();
    let node = link::reachable(&view, target)?;
    if node.status.state != NodeState::Ready || node.is_shutting_down() {
        return Err(Failure::Transient(format!("node {} {}", node.name(), availability::condition(node))));
    }

    preflight::check_services(&view, group)?;
    Ok(destination::check(&view, group, node, attempt.store.clock().now())?)
}

/// A copy may take hours, in which services and nodes change.
async fn recheck(attempt: &Attempt<'_>, source: &NodeId, target: &NodeId) -> Result<(), Failure> {
    let group = current_group(attempt).await?;
    if group.node != *source {
        return Err(Failure::Transient("another copy has become current meanwhile".into()));
    }
    check_fit(attempt, &group, target)?;

    // A new service outside of stacks may have begun to mount a volume.
    if group.has_loose_volumes() {
        attempt.save(|tx| group.pin(tx)).await?;
    }
    Ok(())
}

async fn incoming_copies(attempt: &Attempt<'_>, group: &Group, target: &NodeId) -> Result<CopySet, Failure> {
    let base = preflight::base(&attempt.view(), group, target);
    let copies = base.unwrap_or_else(|| CopySet::new(target, &group.volumes));

    let record = |tx: &mut Transaction| {
        copies.record(tx, CopyPurpose::Incoming);
        copies.edit(tx, |copy| copy.expiry = Expiry::Never);
    };
    attempt.save(record).await?;
    Ok(copies)
}

async fn copy_while_running(
    attempt: &Attempt<'_>,
    order: &Move,
    source: &NodeId,
    copies: &CopySet,
) -> Result<(), Failure> {
    let limited = |mode| {
        let command = attempt.link.copy_command(copies, mode);
        command.map(|command| CopyGroup { bytes_per_second: order.bytes_per_second, ..command })
    };
    if !copies.has_purpose(&attempt.view(), CopyPurpose::Standby) {
        return attempt.link.copy_with(source, copies, limited(Mode::Live)?).await.map(drop);
    }

    // A standby takes only whole generations. If the tasks cannot be frozen, the last pass has more to send.
    if side_copies::options(&attempt.view(), &copies.volumes)? == CopyOptions::Stop {
        return Ok(());
    }
    match attempt.link.copy_with(source, copies, limited(Mode::Frozen)?).await {
        Ok(_) | Err(Failure::Permanent(_)) => Ok(()),
        Err(transient) => Err(transient),
    }
}
