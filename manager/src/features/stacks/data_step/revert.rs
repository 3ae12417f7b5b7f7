//! Takes the volumes of a stack back to a checkpoint.

use std::time::SystemTime;

use proto::model::{Checkpoint, DataStep, DataStepKind, OperationKind, Service, Stack, VolumeName};
use proto::units;
use raft_store::{Tables, Transaction};

use super::has_taken_effect;
use crate::error::{Error, enumerate};
use crate::features::copies::operations::describe::{node_name, volume_names};
use crate::features::copies::operations::{lifecycle, reverting};
use crate::features::copies::standbys::status;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::features::copies::state::standbys::records;
use crate::features::copies::state::{choice, group};
use crate::features::stacks::members::Members;
use crate::rules::timeline;

pub struct Started {
    pub step: DataStep,
    /// Sentences about what the rollback does to the data.
    pub consequences: Vec<String>,
}

/// The caller stops the services in the same transaction.
pub fn start(tx: &mut Transaction, stack: &Stack, revision: u64, consume: bool) -> Result<Started, Error> {
    let (checkpoint, sets) =
        find(tx, stack, revision, tx.now()).ok_or_else(|| missing(tx, stack, revision))?;
    let age = status::rounded(tx.now().duration_since(checkpoint.taken_at).unwrap_or_default());

    let is_mixed = stack.rollout.data_step.as_ref().is_some_and(|it| it.kind == DataStepKind::PartialRevert);
    let kind = if is_mixed { DataStepKind::PartialRevert } else { DataStepKind::Revert };
    let mut step = DataStep { kind, revision, operations: Vec::new(), failure: None };

    let mut consequences = Vec::new();
    for copies in &sets {
        check_ready(tx, copies)?;
        consequences.extend(describe(tx, stack, copies, &age));
        let started = reverting::start(tx, &copies.id, reverting::Options { consume, ..Default::default() });
        step.operations.push(started.map_err(|error| with_place(tx, copies, error))?);
    }
    if consume {
        consequences.push("This uses the checkpoint up.".into());
    }
    if !is_mixed {
        consequences.extend(uncovered(tx, stack, &sets));
    }
    Ok(Started { step, consequences })
}

/// Returns none if the revision has no whole checkpoint.
pub fn checkpoint_copies(view: &Tables, stack: &str, revision: u64, now: SystemTime) -> Vec<CopySet> {
    let found = view.stacks().by_name(stack).and_then(|stack| find(view, stack, revision, now));
    found.map(|(_, sets)| sets).unwrap_or_default()
}

/// The obstacle may be on a node that the stack has left, which the user does not expect to matter.
fn with_place(view: &Tables, copies: &CopySet, error: Error) -> Error {
    let Error::Precondition(obstacle) = error else { return error };
    Error::Precondition(format!(
        "the checkpoint of {} is on node {}, so its services must run there, but {obstacle}; fix that, or roll back \
         without --with-data",
        volume_names(&copies.volumes),
        node_name(view, &copies.node)
    ))
}

/// Returns a checkpoint only if all its copies still exist.
fn find<'a>(
    view: &Tables,
    stack: &'a Stack,
    revision: u64,
    now: SystemTime,
) -> Option<(&'a Checkpoint, Vec<CopySet>)> {
    let checkpoint = stack.checkpoint(revision)?;
    let is_kept = |copies: &CopySet| copies.records(view).all(|copy| !timeline::has_expired(view, copy, now));
    let sets = checkpoint.copies.iter().map(|id| CopySet::by_id(view, id).filter(is_kept));
    Some((checkpoint, sets.collect::<Option<_>>()?))
}

fn missing(tx: &Transaction, stack: &Stack, revision: u64) -> Error {
    let fact = match stack.checkpoint(revision) {
        None => format!("revision {revision} of stack {} has no checkpoint", stack.id),
        Some(_) => format!("the checkpoint of revision {revision} has expired or was removed"),
    };

    let numbers = stack.history.iter().rev().map(|status| status.number);
    let others = Vec::from_iter(
        numbers.filter(|it| find(tx, stack, *it, tx.now()).is_some()).map(|it| it.to_string()),
    );
    Error::Precondition(match others.first() {
        None => format!("{fact}: roll back without --with-data, or see \"swarmctl backup ls\""),
        Some(newest) => format!(
            "{fact}: there is one for revision {}, as in \"swarmctl stack rollback --with-data {} {newest}\"",
            enumerate(&others),
            stack.id
        ),
    })
}

/// The services would stay stopped for as long as the revert waits.
fn check_ready(view: &Tables, copies: &CopySet) -> Result<(), Error> {
    copies.volumes.iter().try_for_each(|name| lifecycle::check_idle(view, name))?;
    choice::check_made(view, &copies.volumes)?;

    let current = side_copies::stored(view, &copies.volumes).filter_map(|volume| volume.node());
    let mut nodes = current.filter(|node| view.node(node).is_some()).chain([&copies.node]);
    match nodes.find(|node| !records::is_ready(view, node)) {
        Some(node) => Err(Error::Precondition(format!(
            "{} cannot go back while node {} is not ready, which has {}",
            volume_names(&copies.volumes),
            node_name(view, node),
            if *node == copies.node { "the checkpoint" } else { "the present data" }
        ))),
        None => Ok(()),
    }
}

fn describe(view: &Tables, stack: &Stack, copies: &CopySet, age: &str) -> Vec<String> {
    let volumes = volume_names(&copies.volumes);
    let keep = units::duration(side_copies::keep_time(view, &copies.volumes));
    let mut sentences = vec![format!(
        "The writes of the last {age} to {volumes} are lost. The replaced data is kept for {keep}."
    )];

    let Some(group) = copies.volumes.iter().find_map(|name| group::of_volume(view, name).ok()) else {
        return sentences;
    };
    if group.node != copies.node {
        sentences.push(format!(
            "Its services return to {}, which has the checkpoint.",
            node_name(view, &copies.node)
        ));
    }

    let users = group.services.iter().filter_map(|id| view.service(id));
    let foreign = users.filter(|service| service.member_of() != Some(stack.id.as_str()));
    sentences.extend(
        foreign.map(|service| format!("Service {} keeps its code, but uses this data too.", service.name())),
    );
    sentences
}

fn uncovered(view: &Tables, stack: &Stack, sets: &[CopySet]) -> Option<String> {
    let is_covered = |name: &VolumeName| sets.iter().any(|copies| copies.volumes.contains(name));
    let volumes = group::of_stack(view, stack.id.as_str()).ok()?.into_iter().flat_map(|group| group.volumes);
    let names = Vec::from_iter(volumes.filter(|name| !is_covered(name)));

    (!names.is_empty())
        .then(|| format!("The checkpoint lacks {}, whose data stays as it is.", volume_names(&names)))
}

/// Notes whether any data has gone back. A copy that was used up leaves the checkpoint, so that a second try does the rest.
pub fn conclude(view: &Tables, stack: &mut Stack, step: &mut DataStep) {
    let operations = step.operations.iter().filter_map(|id| view.volume_operations().get(id));
    let mut status = stack.history.iter_mut().find(|status| status.number == step.revision);

    for operation in operations.filter(|operation| has_taken_effect(operation)) {
        step.kind = DataStepKind::PartialRevert;
        if let OperationKind::Revert(revert) = &operation.kind
            && CopySet::by_id(view, &revert.copy).is_none()
            && let Some(status) = &mut status
        {
            status.checkpoint.iter_mut().for_each(|it| it.copies.retain(|id| *id != revert.copy));
            status.checkpoint.take_if(|checkpoint| checkpoint.copies.is_empty());
        }
    }
}

/// Starts the services that the rollout has stopped, after no data has gone back.
pub fn resume(tx: &mut Transaction, stack: &Stack) {
    for service in Members::of(tx, stack.id.as_str()).services {
        if service.stopped_at == Some(stack.rollout.started_at) {
            tx.update(Service { stopped_at: None, ..Service::clone(&service) });
        }
    }
}
