//! The targets of notifications.

use std::sync::Arc;

use proto::model::{NotifyTarget, NotifyTargetId};

use super::{Check, Rules};
use crate::state::object::Kind;
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for NotifyTarget {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        match tables.notify_target_by_name(&self.name).filter(|twin| twin.id != self.id) {
            Some(twin) => Err(Violation::NameTaken {
                kind: Kind::NotifyTarget,
                name: twin.name.clone(),
                by: (&twin.id).into(),
            }),
            None => Ok(()),
        }
    }
}

impl Tables {
    pub fn notify_target(&self, id: &NotifyTargetId) -> Option<&Arc<NotifyTarget>> {
        self.objects.notify_targets.get(id)
    }

    pub fn notify_target_by_name(&self, name: &str) -> Option<&Arc<NotifyTarget>> {
        self.notify_targets().find(|target| target.name.eq_ignore_ascii_case(name))
    }

    pub fn notify_targets(&self) -> impl Iterator<Item = &Arc<NotifyTarget>> {
        self.objects.notify_targets.values()
    }
}
