//! Copies the volumes of a stack before a deploy, and records the copies with the revision that has run.

use proto::model::{Checkpoint, CopyId, DataStep, DataStepKind, MountType, OperationKind, Stack, StackSpec};
use proto::units;
use raft_store::{Tables, Transaction};

use crate::error::Error;
use crate::features::copies::operations::describe::{node_name, volume_names};
use crate::features::copies::operations::lifecycle;
use crate::features::copies::state::group::Group;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::features::copies::state::standbys::records;

/// The copies that a deploy has started.
pub struct Started {
    pub step: DataStep,
    /// One for each group, such as "shop_db on node2, kept for 24h".
    pub descriptions: Vec<String>,
}

/// `stack` still has its last rollout.
pub fn start(
    tx: &mut Transaction,
    stack: &Stack,
    spec: &StackSpec,
    groups: &[Group],
) -> Result<Started, Error> {
    let revision = running_revision(stack);
    let mut step =
        DataStep { kind: DataStepKind::Checkpoint, revision, operations: Vec::new(), failure: None };
    let mut descriptions = Vec::new();

    for group in groups {
        let volumes = volume_names(&group.volumes);
        let node = node_name(tx, &group.node);
        if !records::is_ready(tx, &group.node) {
            return Err(Error::Precondition(format!(
                "cannot take a checkpoint of {volumes}, since node {node} is not ready: --checkpoint=false \
                 deploys without one"
            )));
        }

        let keep = spec.storage.checkpoint_keep.unwrap_or_else(|| side_copies::keep_time(tx, &group.volumes));
        step.operations.push(lifecycle::start_on(tx, group, OperationKind::Checkpoint { keep })?);
        descriptions.push(format!("{volumes} on {node}, kept for {}", units::duration(keep)));
    }
    Ok(Started { step, descriptions })
}

/// A rollout that did not get past its data step has changed no service.
fn running_revision(stack: &Stack) -> u64 {
    match &stack.rollout.data_step {
        Some(step) if step.kind == DataStepKind::Checkpoint => step.revision,
        Some(step) if step.kind == DataStepKind::Revert => stack.revision() - 1,
        _ => stack.revision(),
    }
}

/// Warns of the volumes that running services write to, and that no checkpoint can hold.
pub fn omissions(view: &Tables, spec: &StackSpec, groups: &[Group]) -> Option<String> {
    let services = spec.services.iter().filter_map(|service| view.services().by_name(service.name()));
    let mut names = Vec::new();
    for service in services {
        let mounts = service.spec.task.container.mounts_of(MountType::Volume);
        let written = mounts.filter(|it| it.has_plain_name() && !it.read_only && !it.is_volume_in_memory());
        names.extend(written.map(|mount| mount.source.as_str().into()));
    }

    names.retain(|name| groups.iter().all(|group| !group.volumes.contains(name)));
    names.sort();
    names.dedup();
    (!names.is_empty()).then(|| {
        format!(
            "the checkpoint leaves out {}: only data on the disk of one node is copied",
            volume_names(&names)
        )
    })
}

/// Replaces the earlier checkpoint of the same revision, and of no other.
pub fn record(tx: &mut Transaction, stack: &mut Stack, step: &DataStep) {
    let copies = copy_ids(step);
    let sets = Vec::from_iter(copies.iter().filter_map(|id| CopySet::by_id(tx, id)));
    let records = Vec::from_iter(sets.iter().flat_map(|copies| copies.records(tx)));
    let checkpoint = Checkpoint {
        taken_at: records.iter().filter_map(|copy| copy.taken_at).min().unwrap_or(tx.now()),
        expires_at: records.iter().filter_map(|copy| copy.expiry.time()).min().unwrap_or(tx.now()),
        copies,
    };

    let status = stack.history.iter_mut().find(|status| status.number == step.revision);
    if let Some(earlier) = status.and_then(|status| status.checkpoint.replace(checkpoint)) {
        discard(tx, &earlier.copies);
    }
}

/// Ends the checkpoint of the stack's last rollout if it is incomplete, and deletes its copies.
pub fn abandon(tx: &mut Transaction, stack: &Stack) {
    let Some(step) = unfinished(stack) else { return };

    for id in &step.operations {
        if let Some(operation) = lifecycle::unfinished(tx, id) {
            lifecycle::cancel(tx, &operation, "its deploy has ended");
        }
    }
    discard(tx, &copy_ids(step));
}

fn unfinished(stack: &Stack) -> Option<&DataStep> {
    stack.rollout.data_step.as_ref().filter(|step| step.kind == DataStepKind::Checkpoint)
}

/// An operation's copy has the operation's id.
fn copy_ids(step: &DataStep) -> Vec<CopyId> {
    step.operations.iter().map(|id| id.as_str().into()).collect()
}

fn discard(tx: &mut Transaction, ids: &[CopyId]) {
    for id in ids {
        if let Some(copies) = CopySet::by_id(tx, id) {
            copies.discard(tx);
        }
    }
}
