//! Returns to a side copy, on any node. The data that was current becomes a side copy in turn.

use std::time::{Duration, SystemTime};

use proto::model::{CopyId, OperationId, OperationKind, OperationState, Revert, StackName};
use raft_store::{Tables, Transaction};

use super::attempt::Attempt;
use super::describe::node_name;
use super::failure::Failure;
use super::{lifecycle, link};
use crate::error::Error;
use crate::volumes::destination;
use crate::volumes::group::{self, Group};
use crate::volumes::side_copies::{self, CopySet, DISCARDED, OldData};

pub fn start(tx: &mut Transaction, copy: &CopyId, keep: Option<Duration>) -> Result<OperationId, Error> {
    let copies = find(tx, copy)?;
    for group in arriving_groups(tx, &copies, tx.now())? {
        group.pin(tx);
    }

    let keep = keep.unwrap_or_else(|| side_copies::keep_time(tx, &copies.volumes));
    let stack = stack_of(tx, &copies);
    lifecycle::start(tx, stack, copies.volumes, OperationKind::Revert(Revert { copy: copy.clone(), keep }))
}

pub(super) async fn run(attempt: &Attempt<'_>, revert: &Revert) -> Result<(), Failure> {
    let copies = find(&attempt.view(), &revert.copy)?;
    link::reachable(&attempt.view(), &copies.node)?;

    let has_begun_switch = attempt.operation.state == OperationState::Switching
        && copies.records(&attempt.view()).any(|copy| copy.retire_before.is_some() && copy.generation > 0);
    if !has_begun_switch {
        attempt.retire(&copies.node, |_| true).await?;
        let groups = arriving_groups(&attempt.view(), &copies, attempt.store.clock().now())?;
        for group in groups {
            attempt.announce(format!("pulling the images on {}", node_name(&attempt.view(), &copies.node)));
            attempt.link.pull_images(&copies.node, &group.services).await?;
        }
    }

    let generation = attempt.link.generation(&copies).await?;
    attempt.hold().await?;
    attempt.switch(&copies, generation, OldData::Replaced { keep: revert.keep }).await
}

fn find(view: &Tables, id: &CopyId) -> Result<CopySet, Error> {
    let is_whole = |copies: &CopySet| copies.records(view).all(|copy| copy.expires_at != Some(DISCARDED));
    CopySet::by_id(view, id).filter(is_whole).ok_or_else(|| Error::not_found("copy", id))
}

/// The groups whose services the revert takes to another node. Refuses those that could not run there.
fn arriving_groups(view: &Tables, copies: &CopySet, now: SystemTime) -> Result<Vec<Group>, Error> {
    let node = view.node(&copies.node).ok_or_else(|| Error::not_found("node", &copies.node))?;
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

pub fn stack_of(view: &Tables, copies: &CopySet) -> Option<StackName> {
    let mut stacks = side_copies::stored(view, &copies.volumes).map(|volume| {
        group::of_volume(view, &volume.id).map_or_else(|_| volume.owner.clone(), |group| group.stack)
    });
    let first = stacks.next()??;
    stacks.all(|stack| stack.as_ref() == Some(&first)).then_some(first)
}
