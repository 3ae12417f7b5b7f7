//! Deletes the volumes of a stack that has been removed, for `stack rm --volumes`.
//!
//! A volume goes with all its copies, including its standbys. As with Compose, the project's folders and host paths stay.
//! So do external volumes, which have another owner or none.

use std::time::{Duration, SystemTime};

use proto::capabilities::Capability;
use proto::model::{CopyPurpose, Expiry, Volume, VolumeKind, VolumeName};
use proto::stack::RemoveStackRequest;
use proto::volume::Question;
use raft_store::{Actor, Store, Tables, Transaction, View};
use tokio::time::timeout;
use tonic::Status;

use crate::error::{Error, enumerate, status};
use crate::features::copies::inventory::survey::{Questions, Survey};
use crate::features::copies::inventory::surveyor::Surveyor;
use crate::features::copies::inventory::{self, discovery};
use crate::features::copies::operations::describe::node_name;
use crate::features::copies::operations::lifecycle;
use crate::features::copies::state::side_copies::{self, CopySet};
use crate::infra::store_wait::until_found;
use crate::rules::capabilities;
use crate::rules::volumes::{edit, listing};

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

/// Waits until the stack has gone. The removal can be repeated after an error. Returns a warning for all data
/// with the stack's label that stays, and that the store does not know as the stack's.
pub async fn run(
    store: &Store,
    actor: &Actor,
    surveyor: &Surveyor,
    request: &RemoveStackRequest,
) -> Result<Vec<String>, Status> {
    let stack = &request.name;
    let gone = until_found(store, |view| view.stacks().by_name(stack).is_none().then(|| view.clone()));
    let Ok(view) = timeout(STOP_TIMEOUT, gone).await else {
        let reason = format!(
            "the tasks of stack {stack} have not stopped, so its volumes stay: repeat the command later"
        );
        return Err(Error::Precondition(reason).into());
    };

    let unprotected = store.update(&Actor::System, |tx| end_copying(tx, request)).await.map_err(status)?;
    for volume in unprotected {
        tracing::info!(%volume, stack, "discarded the standbys of a volume, since its stack was removed with --volumes");
    }
    let warnings = take_inventory(store, actor, surveyor, &view, stack).await?;

    let view = store.view();
    let questions = questions(&view, &removable(&view, request));
    let survey = surveyor.ask(&view, &questions).await;
    log_deletions(&view, stack, &survey);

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
    Ok(warnings)
}

fn log_deletions(view: &Tables, stack: &str, survey: &Survey) {
    for (node, report) in &survey.reports {
        let answers = report.volumes.iter();
        for (volume, _) in
            answers.filter(|(_, it)| it.exists && it.error.is_empty() && it.conflicts.is_empty())
        {
            let node = node_name(view, node);
            tracing::info!(
                volume,
                node,
                stack,
                "deleted a volume, since its stack was removed with --volumes"
            );
        }
    }
}

/// A move, a restore or a standby would bring the data back, so a node refuses to delete what they need. Returns the
/// volumes that had standbys.
pub(crate) fn end_copying(
    tx: &mut Transaction,
    request: &RemoveStackRequest,
) -> Result<Vec<VolumeName>, Error> {
    // A volume that another service mounts stays, and so does its protection.
    let users = listing::users(tx);
    let unused = removable(tx, request).into_iter().filter(|volume| !users.contains_key(&volume.id));
    let names = Vec::from_iter(unused.map(|volume| volume.id.clone()));
    lifecycle::cancel_all(tx, &names, "its stack was removed with its volumes");

    let protected = side_copies::stored(tx, &names).filter(|volume| volume.has_standby());
    let protected = Vec::from_iter(protected.map(|volume| volume.id.clone()));
    for name in &protected {
        edit::change(tx, name, |volume| volume.standby = None);
    }
    discard_standbys(tx, &protected);
    Ok(protected)
}

/// A standby ends, unless a volume that stays asks for it.
fn discard_standbys(tx: &mut Transaction, volumes: &[VolumeName]) {
    let copies = side_copies::stored(tx, volumes).flat_map(|volume| &volume.side_copies);
    let standbys = copies.filter(|copy| copy.purpose == CopyPurpose::Standby);

    for mut copies in Vec::from_iter(standbys.filter_map(|copy| CopySet::by_id(tx, &copy.id))) {
        if side_copies::stored(tx, &copies.volumes).any(|volume| volume.standby.is_some()) {
            copies.volumes.retain(|name| volumes.contains(name));
        } else if tx.standbys().get(&copies.id).is_some() {
            tx.remove(&copies.id);
        }
        copies.discard(tx);
    }
}

/// A copy that the store lacks would otherwise come back with the next deploy.
async fn take_inventory(
    store: &Store,
    actor: &Actor,
    surveyor: &Surveyor,
    view: &Tables,
    stack: &str,
) -> Result<Vec<String>, Status> {
    let questions = Questions { project: stack.into(), ..inventory::questions() };
    let survey = surveyor.ask(view, &questions).await;
    let record = |tx: &mut Transaction| {
        discovery::record(tx, stack, &survey, &[]);
        Ok::<_, Error>(strays(tx, stack, &survey))
    };
    store.update(actor, record).await.map_err(status)
}

/// Docker's client may have created such a volume, or the project may have declared it external since.
fn strays(view: &Tables, stack: &str, survey: &Survey) -> Vec<String> {
    let is_labelled = |entry: &inventory::Entry| {
        survey.inventory().any(|(node, item)| *node == entry.node && item.name == entry.name.as_str())
    };
    let is_owned = |name| view.volumes().get(name).is_some_and(|volume| volume.is_owned_by(stack));

    let entries = inventory::all(view, survey);
    let strays = entries.iter().filter(|entry| !is_owned(&entry.name) && is_labelled(entry));
    let warning = |entry: &inventory::Entry| {
        let node = node_name(view, &entry.node);
        format!("{} stays on {node}: it has the stack's label, but is not the stack's", entry.subject(view))
    };
    inventory::abridge(strays.map(warning).collect())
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
    side_copies.iter_mut().for_each(|copy| copy.expiry = Expiry::Discarded);
    edit::save(tx, Volume { side_copies, ..Volume::new(volume.id.clone(), volume.kind.clone()) });
}
