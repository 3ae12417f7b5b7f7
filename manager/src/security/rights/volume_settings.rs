//! Decides which settings for copies and standbys a token below admin may give a volume.

use std::sync::Arc;

use proto::model::{AccessRole, Hook, Volume};

use super::fields::power_over_node;
use super::ownership::Ownership;
use super::refusal::{needs_role, outside_of_stack};
use crate::volumes::{group, side_copies};

pub(super) fn check(
    ownership: &Ownership<'_>,
    before: Option<&Arc<Volume>>,
    volume: &Volume,
) -> Result<(), String> {
    let Ownership { tables, grant, .. } = *ownership;
    let name = &volume.id;
    let blank = Volume::new(name.clone(), volume.kind.clone());
    let before = before.map_or(&blank, |stored| &**stored);
    if before.standby == volume.standby && before.copy_settings == volume.copy_settings {
        return Ok(());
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
