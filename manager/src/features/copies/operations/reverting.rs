//! Returns to a side copy or to a point of its history, on any node. The data that was current becomes a side copy in turn.
//!
//! 1. Pull the images on the copy's node.
//! 2. Have that node rebuild the chosen state in an incoming copy, while the tasks run.
//! 3. Hold the volumes, which stops the tasks.
//! 4. [Switch](super::switch).
//!
//! An attempt that finds the operation `Switching` continues with step 3.
//!
//! Invariant: the chosen copy stays as it is, unless the user lets the revert consume it.

use std::num::NonZeroU64;
use std::time::{Duration, SystemTime};

use proto::model::{
    CopyId, CopyPurpose, Expiry, NodeId, NodeState, OperationId, OperationKind, OperationState, Revert,
    SideCopy, StackName, VolumeName,
};
use raft_store::{Tables, Transaction};

use super::attempt::Attempt;
use super::describe::node_name;
use super::failure::Failure;
use super::{lifecycle, link};
use crate::error::Error;
use crate::features::copies::state::destination;
use crate::features::copies::state::group::{self, Group};
use crate::features::copies::state::side_copies::{self, CopySet, OldData};
use crate::features::copies::state::standbys::retention;

pub const CONSUME_ADVICE: &str = "add --consume to make the copy itself the live data, which uses it up";

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// `None`: the latest state of the copy.
    pub point: Option<NonZeroU64>,
    /// The time for which the present data is kept.
    pub keep: Option<Duration>,
    /// The copy itself becomes live, which needs no room.
    pub consume: bool,
}

pub fn start(tx: &mut Transaction, copy: &CopyId, options: Options) -> Result<OperationId, Error> {
    let copies = CopySet::by_id(tx, copy).ok_or_else(|| Error::not_found("copy", copy))?;
    start_with(tx, copies, options)
}

pub fn start_with(tx: &mut Transaction, copies: CopySet, options: Options) -> Result<OperationId, Error> {
    let Options { point, keep, consume } = options;
    check_present(tx, &copies)?;
    if !is_consumable(tx, &copies, point) {
        if consume {
            return Err(Error::Precondition(
                "a revert to a standby or to its history always works on a duplicate: leave out --consume"
                    .into(),
            ));
        }
        retention::check_supported(tx, &copies.node)?;
        check_source_of_standby(tx, &copies)?;
    }
    for group in arriving_groups(tx, &copies, tx.now())? {
        group.pin(tx);
    }

    let keep = keep.unwrap_or_else(|| side_copies::keep_time(tx, &copies.volumes));
    let stack = stack_of(tx, &copies);
    let revert = Revert { copy: copies.id, point, keep, consume, source: None };
    lifecycle::start(tx, stack, copies.volumes, OperationKind::Revert(revert))
}

pub(crate) async fn run(attempt: &Attempt<'_>, revert: &Revert) -> Result<(), Failure> {
    let result = Box::pin(return_to(attempt, revert)).await;
    if let Err(Failure::Permanent(_)) = result {
        attempt.save(|tx| discard_duplicate(tx, &attempt.operation.id)).await?;
    }
    result
}

/// Nothing resumes the duplicate of a revert that has failed, and the next one needs its room.
pub(super) fn discard_duplicate(tx: &mut Transaction, operation: &OperationId) {
    let duplicate = CopySet::by_id(tx, &operation.as_str().into());
    if let Some(duplicate) = duplicate.filter(|it| !it.records(tx).any(SideCopy::may_be_live)) {
        duplicate.discard(tx);
    }
}

async fn return_to(attempt: &Attempt<'_>, revert: &Revert) -> Result<(), Failure> {
    let volumes = attempt.operation.volumes.clone();
    let found = CopySet::by_id(&attempt.view(), &revert.copy)
        .ok_or_else(|| Error::not_found("copy", &revert.copy))?;
    let chosen = CopySet { volumes, ..found };
    link::reachable(&attempt.view(), &chosen.node)?;

    let copies = match being_activated(attempt, &chosen) {
        Some(copies) => copies,
        None => prepare(attempt, chosen.clone(), revert).await?,
    };

    let generation = attempt.link.generation(&copies).await?;
    attempt.hold().await?;

    let settle = |tx: &mut Transaction| {
        if revert.point.is_none() {
            start_expiry(tx, &chosen);
        }
    };
    attempt.switch_with(&copies, generation, OldData::Replaced { keep: revert.keep }, settle).await
}

/// A diverged or found copy waits for a person's decision. Once its data is live, it expires like replaced data.
fn start_expiry(tx: &mut Transaction, chosen: &CopySet) {
    let expires_at = tx.now() + side_copies::keep_time(tx, &chosen.volumes);
    chosen.edit(tx, |copy| {
        if matches!(copy.purpose, CopyPurpose::Diverged | CopyPurpose::Found) && !copy.is_discarded() {
            copy.expiry = Expiry::At(expires_at);
        }
    });
}

/// The copies that an earlier attempt may have made live in place of the current data.
fn being_activated(attempt: &Attempt<'_>, chosen: &CopySet) -> Option<CopySet> {
    let view = attempt.view();
    let rebuilt = CopySet { id: attempt.operation.id.as_str().into(), ..chosen.clone() };
    let may_be_live =
        |copies: &CopySet| copies.records(&view).any(|it| it.may_be_live() && it.generation > 0);

    let has_begun_switch = attempt.operation.state == OperationState::Switching;
    [rebuilt, chosen.clone()].into_iter().find(may_be_live).filter(|_| has_begun_switch)
}

/// Returns the copies that are to become live.
async fn prepare(attempt: &Attempt<'_>, chosen: CopySet, revert: &Revert) -> Result<CopySet, Failure> {
    check_present(&attempt.view(), &chosen)?;
    attempt.retire(&chosen.node, |_| true).await?;

    let node = node_name(&attempt.view(), &chosen.node);
    let groups = arriving_groups(&attempt.view(), &chosen, attempt.store.clock().now())?;
    for group in groups {
        attempt.announce(format!("pulling the images on {node}"));
        attempt.link.pull_images(&chosen.node, &group.services).await?;
    }

    if revert.consume {
        return Ok(chosen);
    }

    let incoming = attempt.side_copies(&chosen.node, CopyPurpose::Incoming).await?;
    attempt.announce(format!("rebuilding the data on {node}"));
    match attempt.link.rewind(&chosen, revert.point, &incoming.id).await {
        Ok(_) => Ok(incoming),
        Err(Failure::Permanent(cause)) if is_consumable(&attempt.view(), &chosen, revert.point) => Err(
            Failure::Permanent(format!("cannot duplicate the copy: {cause}; fix that, or {CONSUME_ADVICE}")),
        ),
        Err(failure) => Err(failure),
    }
}

/// Returns whether the copy itself could become live. A standby would lose its history.
pub fn is_consumable(view: &Tables, copies: &CopySet, point: Option<NonZeroU64>) -> bool {
    let is_standby = |copy: &SideCopy| matches!(copy.purpose, CopyPurpose::Standby | CopyPurpose::History);
    point.is_none() && !copies.records(view).any(is_standby)
}

pub(super) fn check_present(view: &Tables, copies: &CopySet) -> Result<(), Error> {
    let present = copies.records(view).filter(|copy| !copy.is_discarded());
    if present.count() < copies.volumes.len() {
        return Err(Error::not_found("copy", &copies.id));
    }
    Ok(())
}

/// Only a promotion can cut off the tasks of a node that is down.
fn check_source_of_standby(view: &Tables, copies: &CopySet) -> Result<(), Error> {
    let Some(standby) = view.standbys().get(&copies.id) else { return Ok(()) };
    let name = &standby.anchor;
    let source = view.volumes().get(name).and_then(|volume| view.node(volume.node()?));

    match source.filter(|node| node.status.state == NodeState::Down) {
        Some(node) => Err(Error::Precondition(format!(
            "node {} is down, and its tasks may still write: bring it back, or first run \"swarmctl volume promote \
             {name}\", which keeps the history",
            node.name()
        ))),
        None => Ok(()),
    }
}

/// The copies that show the same instant as this volume's. A standby also keeps copies of volumes that have left it.
pub fn made_with(view: &Tables, name: &VolumeName, id: &CopyId) -> Result<CopySet, Error> {
    let record = |name: &VolumeName| view.volumes().get(name)?.side_copy(id);
    let found = record(name).zip(CopySet::by_id(view, id));
    let (own, mut copies) = found.ok_or_else(|| Error::not_found("copy", id))?;

    let end_of_refreshes = |copy: &SideCopy| copy.taken_at.filter(|_| copy.purpose == CopyPurpose::History);
    copies
        .volumes
        .retain(|name| record(name).is_some_and(|other| end_of_refreshes(other) == end_of_refreshes(own)));
    Ok(copies)
}

/// Returns whether `other` has left the volume's group for one with services of its own, which a revert must not touch.
pub fn serves_others(view: &Tables, name: &VolumeName, other: &VolumeName) -> bool {
    let is_apart = |group: Group| !group.volumes.contains(name) && !group.services.is_empty();
    other != name && group::of_volume(view, other).is_ok_and(is_apart)
}

/// Returns whether `other` has to follow the volume to the node.
pub fn moves_with(view: &Tables, name: &VolumeName, other: &VolumeName, node: &NodeId) -> bool {
    group::of_volume(view, name).is_ok_and(|group| group.node != *node && group.volumes.contains(other))
}

/// The groups whose services the revert takes to another node. Refuses those that could not run there.
fn arriving_groups(view: &Tables, copies: &CopySet, now: SystemTime) -> Result<Vec<Group>, Error> {
    let node = view.node(&copies.node).ok_or_else(|| on_lost_machine(view, copies))?;
    let mut groups =
        Vec::from_iter(copies.volumes.iter().filter_map(|name| group::of_volume(view, name).ok()));
    groups.retain(|group| group.node != node.id);
    groups.dedup();

    for group in &groups {
        if let Some(missing) = group.volumes.iter().find(|name| !copies.volumes.contains(name)) {
            return Err(Error::Precondition(format!(
                "the copy lacks {missing}, which its services need too: run \"swarmctl volume move {missing} {}\" \
                 first",
                node.name()
            )));
        }
        destination::check(view, group, node, now)?;
    }
    Ok(groups)
}

pub(super) fn on_lost_machine(view: &Tables, copies: &CopySet) -> Error {
    let hostname = copies.records(view).next().map_or("", |copy| &copy.place.hostname);
    Error::Precondition(format!(
        "copy {} is on the lost machine {hostname}, whose disk no node has: let that machine join the swarm again, \
         and repeat this command",
        copies.id
    ))
}

pub fn stack_of(view: &Tables, copies: &CopySet) -> Option<StackName> {
    let mut stacks = side_copies::stored(view, &copies.volumes).map(|volume| {
        group::of_volume(view, &volume.id).map_or_else(|_| volume.owner.clone(), |group| group.stack)
    });
    let first = stacks.next()??;
    stacks.all(|stack| stack.as_ref() == Some(&first)).then_some(first)
}
