//! Decides which volumes a stack owns, and so which ones `stack rm --volumes` deletes.

use std::collections::BTreeSet;

use proto::model::{Mount, MountType, Stack, StackSpec, Volume, VolumeName};
use raft_store::{Tables, Transaction};

use super::context::Context;
use super::placing::is_external;
use crate::error::{Error, enumerate};
use crate::features::copies::inventory::discovery;
use crate::rules::volumes::{declarations, disks, edit, listing, slot_names};

/// Gives the stack the volumes that nodes hold for it, and those that `spec` declares.
pub(super) fn record(tx: &mut Transaction, context: &mut Context<'_>, spec: &StackSpec) -> Result<(), Error> {
    let of_slots = spec.services.iter().flat_map(|service| slot_names::patterns(&service.spec));
    let patterns = Vec::from_iter(of_slots.map(|(pattern, _)| pattern));
    for volume in discovery::record(tx, context.stack, context.survey(), &patterns) {
        report_other_copies(tx, context, &volume)?;
    }
    for service in &spec.services {
        for volume in declarations::declared(tx, &service.spec) {
            edit::save(tx, volume);
        }
    }
    inherit(tx, context.stack, spec);
    disown_external(tx, context.stack, spec);
    Ok(())
}

fn report_other_copies(view: &Tables, context: &mut Context<'_>, volume: &Volume) -> Result<(), Error> {
    let subject = listing::subject(volume);
    let others = Vec::from_iter(volume.former.iter().map(|copy| disks::hostname(view, copy).to_owned()));
    let others = enumerate(&others);
    let place = format!("\"swarmctl volume place {} NODE\"", volume.id);

    let Some(current) = &volume.current else {
        return context
            .refuse_for_now(format!("{subject} has data on {others}: choose the right node with {place}"));
    };
    context.warnings.push(format!(
        "tasks use {subject} on {}, but it also has data on {others}, which may be newer: to use those, run \"swarmctl \
         stack stop\" and {place}",
        disks::hostname(view, current)
    ));
    Ok(())
}

/// Takes over the volumes of removed stacks that the project declares as its own, as after a new name of the stack.
fn inherit(tx: &mut Transaction, stack: &str, spec: &StackSpec) {
    for (name, _) in named_volumes(spec).filter(|(_, mount)| !is_external(mount)) {
        let Some(stored) = tx.volumes().get(&name) else { continue };
        if stored
            .owner
            .as_ref()
            .is_some_and(|owner| owner.as_str() != stack && is_removed(tx, owner.as_str()))
        {
            let volume = Volume { owner: Some(stack.into()), ..Volume::clone(stored) };
            edit::save(tx, volume);
        }
    }
}

fn is_removed(view: &Tables, stack: &str) -> bool {
    view.stacks().by_name(stack).is_none()
        && view.services().iter().all(|it| it.spec.annotations.stack() != Some(stack))
}

/// People declare a volume `external` to protect it from the stack's removal.
pub(in crate::features::stacks) fn disown_external(tx: &mut Transaction, stack: &str, spec: &StackSpec) {
    for (name, _) in named_volumes(spec).filter(|(_, mount)| is_external(mount)) {
        if let Some(stored) = tx.volumes().get(&name).filter(|it| it.is_owned_by(stack)) {
            let volume = Volume { owner: None, ..Volume::clone(stored) };
            edit::save(tx, volume);
        }
    }
}

/// Forgets the volumes of a removed stack that no task has ever had.
pub(in crate::features::stacks) fn forget_unused(tx: &mut Transaction, stack: &Stack) {
    let Some(revision) = tx.revisions().get(&stack.revision_id(stack.revision())) else { return };
    // Any other volume may be on nodes without having a copy in the store.
    let grouped = BTreeSet::from_iter(revision.spec.services.iter().flat_map(|it| &it.spec.volume_group));
    let is_unused =
        |volume: &Volume| volume.epoch == 0 && volume.copies().next().is_none() && volume.driver.is_none();

    let unused =
        tx.volumes().by_owner(stack.id.as_str()).filter(|it| is_unused(it) && grouped.contains(&it.id));
    for name in Vec::from_iter(unused.map(|volume| volume.id.clone())) {
        edit::forget(tx, &name);
    }
}

/// The volumes that the services mount by name, each with its mount.
fn named_volumes(spec: &StackSpec) -> impl Iterator<Item = (VolumeName, &Mount)> {
    spec.services.iter().flat_map(|service| {
        let plain = service.spec.task.container.mounts_of(MountType::Volume).filter(|it| it.has_plain_name());
        plain.map(|mount| (mount.source.as_str().into(), mount)).chain(slot_names::of(&service.spec))
    })
}
