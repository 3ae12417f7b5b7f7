//! Backups, their targets and their schedules.

use proto::model::{Backup, BackupSchedule, BackupTarget};

use super::{Check, Rules};
use crate::state::object::Kind;
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for BackupTarget {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        match tables.backup_targets().by_name(&self.name).filter(|twin| twin.id != self.id) {
            Some(twin) => Err(Violation::NameTaken {
                kind: Kind::BackupTarget,
                name: twin.name.clone(),
                by: (&twin.id).into(),
            }),
            None => Ok(()),
        }
    }
}

impl Rules for BackupSchedule {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }
}

impl Rules for Backup {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }
}
