//! Finds, edits and removes targets in the store.

use proto::model::{BackupState, BackupTarget, BackupTargetId};
use raft_store::{Tables, Transaction};

use super::records;
use crate::error::{Error, enumerate};

/// An empty name means the only target.
pub fn find<'a>(view: &'a Tables, name: &str) -> Result<&'a BackupTarget, Error> {
    if !name.is_empty() {
        let target = view.backup_targets().by_name(name);
        return target.map(|target| &**target).ok_or_else(|| Error::not_found("backup target", name));
    }

    let targets = Vec::from_iter(view.backup_targets().iter());
    let reason = match targets[..] {
        [only] => return Ok(only),
        [] => "the swarm has no backup target: add one with \"swarmctl backup target add\"".into(),
        _ => {
            let names = Vec::from_iter(targets.iter().map(|target| target.name.clone()));
            format!("the swarm has several backup targets: name one of {}", enumerate(&names))
        }
    };
    Err(Error::Precondition(reason))
}

pub fn find_writable<'a>(view: &'a Tables, name: &str) -> Result<&'a BackupTarget, Error> {
    match find(view, name)? {
        BackupTarget { name, is_read_only: true, .. } => Err(Error::Precondition(format!(
            "backup target {name} is read-only: if no other swarm uses it, run \"swarmctl backup target update \
             {name} --read-only=false\""
        ))),
        target => Ok(target),
    }
}

/// Writes nothing if the target is gone, or stays the same.
pub(super) fn edit(tx: &mut Transaction, id: &BackupTargetId, change: impl FnOnce(&mut BackupTarget)) {
    let Some(stored) = tx.backup_targets().get(id).cloned() else { return };
    let mut target = BackupTarget::clone(&stored);
    change(&mut target);
    if target != *stored {
        tx.update(target);
    }
}

/// Has the checker examine the target. Returns the number of the request.
pub(super) fn request_check(tx: &mut Transaction, id: &BackupTargetId) -> u64 {
    edit(tx, id, |target| target.check.requested += 1);
    tx.backup_targets().get(id).map_or(0, |target| target.check.requested)
}

/// Also forgets the target's backups, which stay in its storage.
pub(super) fn remove(tx: &mut Transaction, name: &str) -> Result<(), Error> {
    let target =
        tx.backup_targets().by_name(name).cloned().ok_or_else(|| Error::not_found("backup target", name))?;
    if let Some(schedule) = tx.backup_schedules().iter().find(|schedule| schedule.spec.target == target.name)
    {
        return Err(Error::Precondition(format!(
            "a schedule uses target {name}: run \"swarmctl backup schedule rm {}\" first",
            schedule.id
        )));
    }

    for backup in Vec::from_iter(tx.backups().iter().filter(|backup| backup.target == target.name).cloned()) {
        if backup.state == BackupState::Running || records::is_in_use(tx, &backup.id) {
            return Err(records::busy(&backup));
        }
        tx.remove(&backup.id);
    }
    tx.remove(&target.id);
    Ok(())
}
