//! Drops what a restored snapshot believes about standbys and targets, since both have changed since then.

use proto::model::{BackupTarget, CopyPurpose, Volume};
use raft_store::Transaction;

use crate::rules::volumes::edit;

pub fn clear(tx: &mut Transaction) {
    for standby in Vec::from_iter(tx.standbys().iter().cloned()) {
        tx.remove(&standby.id);
    }

    for mut volume in Vec::from_iter(tx.volumes().with_side_copies().map(|it| Volume::clone(it))) {
        // A standby may hold the newest data that is left, which a refresh would overwrite.
        for copy in volume.side_copies.iter_mut().filter(|copy| copy.purpose == CopyPurpose::Standby) {
            copy.purpose = CopyPurpose::Found;
        }
        edit::save(tx, volume);
    }

    // The original swarm may still run, and this one's retention would delete its backups.
    for target in Vec::from_iter(tx.backup_targets().iter().cloned()) {
        tx.update(BackupTarget { is_read_only: true, ..BackupTarget::clone(&target) });
    }
}
