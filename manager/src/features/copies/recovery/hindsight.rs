//! Adds what the target's catalog has learned since the recovered state was saved.

use proto::model::{Backup, BackupOrigin};
use raft_store::Transaction;

use crate::features::copies::backups::records;

/// Runs before the restores choose their backups. Returns a sentence for each backup that turns out to be bad.
pub(super) fn adopt_verdicts(tx: &mut Transaction, catalog: &[Backup]) -> Vec<String> {
    let verified_at = |backup: &Backup| backup.verification.as_ref().map(|verification| verification.at);

    let mut notes = Vec::new();
    for listed in catalog {
        if tx.backups().get(&listed.id).is_none_or(|stored| verified_at(stored) >= verified_at(listed)) {
            continue;
        }

        records::edit(tx, &listed.id, |backup| backup.verification.clone_from(&listed.verification));
        if records::has_failed_verification(listed) {
            notes.push(format!(
                "Backup {0} has failed its verification, so older ones are preferred. To use it anyway, run \
                 \"swarmctl backup restore {0}\" afterwards.",
                listed.id.short()
            ));
        }
    }
    notes
}

/// Runs after the restores, which must match the state. The later backups count as manual, so that they
/// neither expire unseen nor displace the backup that the user has preferred.
pub(super) fn adopt_later_backups(tx: &mut Transaction, catalog: &[Backup]) -> Option<String> {
    let later = Vec::from_iter(catalog.iter().filter(|listed| tx.backups().get(&listed.id).is_none()));
    for backup in &later {
        tx.create(Backup { origin: BackupOrigin::Manual, ..Backup::clone(backup) });
    }
    (!later.is_empty()).then(|| {
        "The backups after this state stay until you remove them: see \"swarmctl backup ls\".".into()
    })
}
