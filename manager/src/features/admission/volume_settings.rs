//! Decides which settings for copies and standbys a token below admin may give a volume.

use std::sync::Arc;

use proto::model::{AccessRole, Backup, Hook, ServiceSpec, Stack, Volume};
use raft_store::Transaction;

use crate::features::copies::state::{group, side_copies};
use crate::rules::rights::fields::power_over_node;
use crate::rules::rights::ownership::Ownership;
use crate::rules::rights::refusal::{needs_role, outside_of_stack};

pub(super) fn check(
    ownership: &Ownership<'_>,
    before: Option<&Arc<Volume>>,
    volume: &Volume,
) -> Result<(), String> {
    let Ownership { tables, grant, .. } = *ownership;
    let name = &volume.id;
    let blank = Volume::new(name.clone(), volume.kind.clone());
    let before = before.map_or(&blank, |stored| &**stored);
    if before.standby == volume.standby
        && before.copy_settings == volume.copy_settings
        && before.is_excluded == volume.is_excluded
    {
        return Ok(());
    }

    // An admin's schedule would no longer save it.
    let is_saved = |backup: &Arc<Backup>| {
        backup.saved().any(|(part, _)| part.volume == *name || part.volume.local_name() == name.as_str())
    };
    if volume.is_excluded && !before.is_excluded && tables.backups().iter().any(is_saved) {
        return Err(needs_role(&format!("excluding {name}, which has backups,"), AccessRole::Admin, grant));
    }

    // The settings of one volume freeze, stop and move all services of its group.
    let group = group::of_volume(tables, name).ok();
    let owner = volume.owner.as_ref().or(before.owner.as_ref());
    let stack = group.as_ref().map_or(owner, |group| group.stack.as_ref());
    if !grant.covers(stack.map(|stack| stack.as_str())) {
        return Err(outside_of_stack(&format!("a volume or service in the group of {name}"), grant));
    }

    let mut members = group.iter().flat_map(|group| side_copies::stored(tables, &group.volumes));
    if let Some(path) = members.find_map(|member| member.kind.host_path()) {
        let what = format!("changing the copies of {name}, which include the host path {path},");
        return Err(needs_role(&what, AccessRole::Admin, grant));
    }

    let is_new = |hook: &&Hook| before.copy_settings.options.hooks().all(|old| old != *hook);
    volume.copy_settings.options.hooks().filter(is_new).try_for_each(|hook| check_hook(ownership, hook))
}

/// A hook is an exec in a task of its service.
fn check_hook(ownership: &Ownership<'_>, hook: &Hook) -> Result<(), String> {
    let Ownership { tables, grant, .. } = *ownership;
    let what = format!("a command in service {}", hook.service);
    if !grant.may_exec {
        let refusal = needs_role(&what, AccessRole::Admin, grant);
        return Err(format!("{refusal}; an operator's token with --allow-exec is enough"));
    }

    match tables.services().by_name(&hook.service).and_then(|it| power_over_node(tables, &it.spec)) {
        Some(power) => Err(needs_role(&format!("{what}, which has {power},"), AccessRole::Admin, grant)),
        None => Ok(()),
    }
}

/// A hook does not record its author, who may be an operator. So a service gains power over its node only with
/// the hooks that the same request declares, in the file of the `deployed` stack. This binds admins too.
pub(crate) fn check_inherited_hooks(
    tx: &Transaction,
    spec: &ServiceSpec,
    deployed: Option<&Stack>,
) -> Result<(), String> {
    let name = &spec.annotations.name;
    let revision = deployed.and_then(|stack| tx.revisions().get(&stack.revision_id(stack.revision())));
    let settings = revision.into_iter().flat_map(|revision| revision.spec.storage.volumes.values());
    let declared = Vec::from_iter(settings.flat_map(|it| &it.copies).flat_map(|it| it.options.hooks()));

    let is_inherited = |hook: &Hook| hook.service == *name && !declared.contains(&hook);
    let current = tx.base().services().by_name(name);

    if let Some(volume) = tx.volumes().iter().find(|it| it.copy_settings.options.hooks().any(is_inherited))
        && let Some(power) = power_over_node(tx, spec)
        && current.is_none_or(|service| power_over_node(tx.base(), &service.spec).is_none())
    {
        return Err(format!(
            "service {name} would get {power}, and so would the commands around the copies of volume {}, which \
             an operator may have set: declare them in the stack's file, or remove them with \"swarmctl volume \
             update\" and set them again afterwards",
            volume.id
        ));
    }
    Ok(())
}
