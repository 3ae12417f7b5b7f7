//! The targets of notifications.

use proto::model::NotifyTarget;

use super::{Check, Rules};
use crate::state::object::Kind;
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for NotifyTarget {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        match tables.notify_targets().by_name(&self.name).filter(|twin| twin.id != self.id) {
            Some(twin) => Err(Violation::NameTaken {
                kind: Kind::NotifyTarget,
                name: twin.name.clone(),
                by: (&twin.id).into(),
            }),
            None => Ok(()),
        }
    }
}
