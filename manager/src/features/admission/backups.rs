//! Checks what a token below admin does with backups.
//!
//! Invariant: data goes back only to a stack that the token covers, and only if it came from such a stack.

use proto::model::{
    AccessRole, Backup, BackupOrigin, BackupSchedule, BackupScope, Restore, StackName, Verify,
};
use raft_store::{Change, Object, Tables};

use crate::features::copies::backups::{coverage, retention};
use crate::features::copies::state::{group, side_copies};
use crate::rules::rights::ownership::Ownership;
use crate::rules::rights::refusal::{needs_role, outside_of_stack};

/// A schedule's retention deletes backups, so a token may write only the schedules in its stacks' files, and
/// may not shorten the life of any backup.
pub(super) fn check_schedule(
    before: &Tables,
    ownership: &Ownership<'_>,
    change: &Change,
) -> Result<(), String> {
    for object in change.before.iter().chain(&change.after) {
        if let Object::BackupSchedule(schedule) = object
            && !is_own(ownership, schedule)
        {
            return Err(needs_role(
                &format!("the backup schedule {}", schedule.id),
                AccessRole::Admin,
                ownership.grant,
            ));
        }
    }

    let Some(Object::BackupSchedule(schedule)) = &change.after else { return Ok(()) };
    check_coverage(ownership, schedule)?;

    if let Some(shortening) = retention::shortening(before, &schedule.id, &schedule.spec) {
        let what = format!("backup schedule {}: {shortening} can delete backups, so it", schedule.id);
        let refusal = needs_role(&what, AccessRole::Admin, ownership.grant);
        return Err(format!("{refusal}: ask an admin, or deploy without that change or without backup-keep"));
    }
    Ok(())
}

/// The leader starts scheduled backups with its own rights, so the limits of a manual backup apply here.
fn check_coverage(ownership: &Ownership<'_>, schedule: &BackupSchedule) -> Result<(), String> {
    let Ownership { tables, grant, .. } = *ownership;
    let mut names = Vec::from_iter(coverage::volumes(tables, &schedule.scope));
    let groups = Vec::from_iter(names.iter().filter_map(|name| group::of_volume(tables, name).ok()));

    if groups.iter().any(|group| !grant.covers(group.stack.as_ref().map(StackName::as_str))) {
        let what = format!("a volume or service of the backup schedule {}", schedule.id);
        return Err(outside_of_stack(&what, grant));
    }

    names.extend(groups.into_iter().flat_map(|group| group.volumes));
    if let Some(path) = side_copies::stored(tables, &names).find_map(|volume| volume.kind.host_path()) {
        let what = format!("the backup schedule {}, which includes the host path {path},", schedule.id);
        return Err(needs_role(&what, AccessRole::Admin, grant));
    }
    Ok(())
}

fn is_own(ownership: &Ownership<'_>, schedule: &BackupSchedule) -> bool {
    let Some(owner) = schedule.owner.as_ref().map(StackName::as_str) else { return false };
    let is_within_stack = match &schedule.scope {
        BackupScope::Stack(stack) => stack.as_str() == owner,
        BackupScope::Volume(name) => ownership.is_own_volume(Some(owner), name.as_str()),
        BackupScope::Service(_) | BackupScope::Everything => false,
    };
    ownership.grant.is_for_whole_swarm() || (is_within_stack && ownership.grant.covers(Some(owner)))
}

/// The operations that save the groups are checked. The leader adds the data that each node has for itself, with its own rights.
pub(super) fn check_backup(ownership: &Ownership<'_>, backup: &Backup) -> Result<(), String> {
    let Ownership { tables, grant, .. } = *ownership;
    if grant.covers(coverage::stack_of(tables, &backup.scope))
        || !coverage::has_remainder(tables, &backup.scope)
    {
        return Ok(());
    }
    Err(outside_of_stack(&format!("a backup of {}", backup.scope), grant))
}

/// `before` is the ownership before the restore has recorded its new volumes.
pub(super) fn check_restore(before: &Ownership<'_>, restore: &Restore) -> Result<(), String> {
    let grant = before.grant;
    let backup =
        before.tables.backups().get(&restore.backup).filter(|it| it.origin != BackupOrigin::Imported);
    let backup =
        backup.ok_or_else(|| needs_role("restoring an imported backup", AccessRole::Admin, grant))?;

    for (name, source) in &restore.sources {
        let part = backup.parts.iter().find(|part| part.volume == *source && part.kind.host_path().is_none());
        let part = part.ok_or_else(|| needs_role("restoring a host path", AccessRole::Admin, grant))?;
        let stack = part.stack.as_ref().map(StackName::as_str);

        if !grant.covers(stack) {
            return Err(outside_of_stack(source.as_str(), grant));
        }
        if !grant.is_for_whole_swarm() && !before.is_own_volume(stack, name.as_str()) {
            return Err(outside_of_stack(name.as_str(), grant));
        }
    }
    Ok(())
}

/// A verification restores all of its backup.
pub(super) fn check_verification(ownership: &Ownership<'_>, verify: &Verify) -> Result<(), String> {
    let refuse = |what: &str| Err(needs_role(what, AccessRole::Admin, ownership.grant));

    // It would take data and secrets to a node that the service's constraints may rule out.
    if verify.node.is_some() {
        return refuse("a verification on a chosen node");
    }

    let backup = ownership.tables.backups().get(&verify.backup);
    let Some(backup) = backup.filter(|it| it.origin != BackupOrigin::Imported) else {
        return refuse("verifying an imported backup");
    };
    if backup.saved().any(|(part, _)| part.kind.host_path().is_some()) {
        return refuse("verifying a backup with a host path");
    }
    Ok(())
}
