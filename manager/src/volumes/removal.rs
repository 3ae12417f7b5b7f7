//! Deletes the volumes of a stack that has been removed, for `stack rm --volumes`.
//!
//! As with Compose, the project's folders and host paths stay. So do external volumes, which have another owner or none.

use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{Volume, VolumeKind};
use proto::stack::RemoveStackRequest;
use proto::volume::Question;
use raft_store::{Actor, Store, Tables, Transaction, View};
use tokio::time::timeout;
use tonic::Status;

use super::operations::lifecycle;
use super::side_copies::DISCARDED;
use super::survey::{Questions, Survey};
use super::{Surveyor, edit, inventory};
use crate::cluster::store_wait::until_found;
use crate::error::{Error, enumerate, status};
use crate::objects::capabilities;

/// The time that the stack's tasks have to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

/// Refuses before anything is removed.
pub fn check(view: &View, actor: &Actor, now: SystemTime, request: &RemoveStackRequest) -> Result<(), Error> {
    capabilities::check(view, Capability::VolumeObjects)?;
    let stack = &request.name;
    let trial = || {
        let mut tx = Transaction::trial_on(view.clone(), now);
        removable(view, request).iter().for_each(|volume| tx.remove(&volume.id));
        Some(tx)
    };
    if !actor.permits(&trial) {
        let reason = format!("only an admin can delete a volume whose name does not begin with {stack}_");
        return Err(Error::Denied(reason));
    }
    Ok(())
}

/// Waits until the stack has gone. The removal can be repeated after an error.
pub async fn run(
    store: &Store,
    actor: &Actor,
    surveyor: &Surveyor,
    request: &RemoveStackRequest,
) -> Result<(), Status> {
    let stack = &request.name;
    let gone = until_found(store, |view| view.stacks().by_name(stack).is_none().then(|| view.clone()));
    let Ok(view) = timeout(STOP_TIMEOUT, gone).await else {
        let reason = format!(
            "the tasks of stack {stack} have not stopped, so its volumes stay: repeat the command later"
        );
        return Err(Error::Precondition(reason).into());
    };

    store.update(&Actor::System, |tx| cancel_operations(tx, request)).await.map_err(status)?;
    take_inventory(store, actor, surveyor, &view, stack).await?;

    let view = store.view();
    let questions = questions(&view, &removable(&view, request));
    let survey = surveyor.ask(&view, &questions).await;
    let recorded = store.update(actor, |tx| Ok::<_, Error>(record(tx, request, &questions, &survey)));
    let left = recorded.await.map_err(status)?;
    if !left.is_empty() {
        let reason = format!(
            "stack {stack} is removed, but not its volumes {}: repeat the command when their nodes are up and \
             \"swarmctl volume ls --stack {stack}\" shows no users",
            enumerate(&left)
        );
        return Err(Error::Precondition(reason).into());
    }
    Ok(())
}

/// A move or a restore would otherwise bring the data back.
fn cancel_operations(tx: &mut Transaction, request: &RemoveStackRequest) -> Result<(), Error> {
    let names = Vec::from_iter(removable(tx, request).iter().map(|volume| volume.id.clone()));
    lifecycle::cancel_all(tx, &names, "its stack was removed with its volumes");
    Ok(())
}

/// A copy that the store lacks would otherwise come back with the next deploy.
async fn take_inventory(
    store: &Store,
    actor: &Actor,
    surveyor: &Surveyor,
    view: &Tables,
    stack: &str,
) -> Result<(), Status> {
    let questions = Questions { project: stack.into(), takes_inventory: true, ..Questions::default() };
    let survey = surveyor.ask(view, &questions).await;
    store
        .update(actor, |tx| Ok::<_, Error>(inventory::record(tx, stack, &survey, &[])))
        .await
        .map_err(status)?;
    Ok(())
}

/// The copy of a project's folder may hold the only version of what tasks have written there.
fn removable<'a>(view: &'a Tables, request: &RemoveStackRequest) -> Vec<&'a Volume> {
    let owned = view.volumes().by_owner(&request.name).map(|volume| &**volume);
    let unwanted = owned.filter(|volume| request.kept_volumes.iter().all(|kept| kept != volume.id.as_str()));
    unwanted.filter(|volume| matches!(volume.kind, VolumeKind::Named | VolumeKind::Unnamed(_))).collect()
}

fn questions(view: &Tables, volumes: &[&Volume]) -> Questions {
    let mut questions = Questions::default();
    let remove = Question { remove: true, ..Question::default() };
    for volume in volumes {
        // Any node may have a volume that was never placed.
        if volume.epoch == 0 && volume.current.is_none() {
            questions.about_volume_everywhere(&volume.id, remove.clone());
        }
        questions.about_all_copies(view, volume, &remove);
    }
    questions
}

/// Forgets the copies that are gone. Returns a reason for each volume that is left, unless a node keeps it as a project's file.
fn record(
    tx: &mut Transaction,
    request: &RemoveStackRequest,
    questions: &Questions,
    survey: &Survey,
) -> Vec<String> {
    let mut reasons = Vec::new();
    for volume in Vec::from_iter(removable(tx, request).into_iter().cloned()) {
        let name = &volume.id;
        let was_asked = |node| {
            let mut asked = std::iter::once(&questions.to_all).chain(questions.by_node.get(node));
            asked.any(|survey| survey.volumes.contains_key(name.as_str()))
        };
        let silent = survey.failures.iter().filter(|(node, _)| was_asked(*node));
        let silent = silent.map(|(node, reason)| (node, format!("the node {reason}")));
        let refusing = survey.volume(name).filter(|(_, holding)| !holding.error.is_empty());
        let obstacles =
            Vec::from_iter(silent.chain(refusing.map(|(node, holding)| (node, holding.error.clone()))));

        let is_kept = survey.volume(name).any(|(_, holding)| !holding.conflicts.is_empty());

        if obstacles.is_empty() && !is_kept {
            forget_with_side_copies(tx, &volume);
            continue;
        }
        for (node, reason) in obstacles {
            let hostname = tx.node(node).map_or(node.as_str(), |node| node.hostname());
            reasons.push(format!("{name} on {hostname} ({reason})"));
        }
        let answers = survey.volume(name);
        for (node, _) in
            answers.filter(|(_, holding)| holding.error.is_empty() && holding.conflicts.is_empty())
        {
            edit::drop_copy(tx, name, node);
        }
    }
    reasons
}

/// A blank record stays until the janitor has deleted the side copies.
fn forget_with_side_copies(tx: &mut Transaction, volume: &Volume) {
    if volume.side_copies.is_empty() {
        return tx.remove(&volume.id);
    }

    let mut side_copies = volume.side_copies.clone();
    side_copies.iter_mut().for_each(|copy| copy.expires_at = Some(DISCARDED));
    edit::save(tx, Volume { side_copies, ..Volume::new(volume.id.clone(), volume.kind.clone()) });
}
