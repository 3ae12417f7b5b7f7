//! Secrets and configs: a name has one present version, data never change, a version that is needed stays, and none is
//! retired behind the back of a service that follows it.

use proto::model::{DataObject, RolloutState, Service};

use super::{Check, Rules};
use crate::state::object::{Kind, Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::violation::Violation;

/// The size limit of the data of all versions. Each manager holds them in memory, and writes them into each snapshot.
/// Like [`Rules::limit`], it must be the same on all managers.
const MAX_TOTAL_BYTES: usize = 200 << 20;

fn is_rolling_out(tables: &Tables, service: &Service) -> bool {
    let stack = service.spec.annotations.stack().and_then(|name| tables.stacks().by_name(name));
    stack.is_some_and(|stack| stack.rollout.state == RolloutState::Deploying)
}

impl Rules for DataObject {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 19
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        if self.is_retired {
            return Ok(());
        }

        match tables.data_objects().by_name(self.spec.kind, self.name()) {
            Some(by) => Err(Violation::NameTaken {
                kind: Kind::DataObject,
                name: self.name().into(),
                by: ObjectId::from(&by.id),
            }),
            None => Ok(()),
        }
    }

    /// Only the labels may change, and whether the version is retired.
    fn check_transition(&self, before: &Object) -> Check {
        let Some(before) = before.as_data_object() else { return Ok(()) };
        let (old, new) = (&before.spec, &self.spec);
        let changed = [
            ("data", old.data != new.data || old.is_template != new.is_template),
            ("name", old.kind != new.kind || before.name() != self.name()),
            ("revision", before.origin != self.origin || before.revision != self.revision),
        ];
        match changed.into_iter().find(|(_, has_changed)| *has_changed) {
            Some((field, _)) => Err(Violation::Immutable { id: ObjectId::from(&self.id), field }),
            None => Ok(()),
        }
    }

    /// The manager that retires a version may not know a service that another one has just written. After an update
    /// only pinned references to retired versions may be left, and after a removal none. The rollout of a stack moves its
    /// services itself, and a rollback brings back the versions of its revision.
    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let Some(before) = before.and_then(Object::as_data_object) else {
            let fits = tables.data_objects().total_bytes() <= MAX_TOTAL_BYTES;
            return if fits { Ok(()) } else { Err(Violation::TooMuchData { limit: MAX_TOTAL_BYTES }) };
        };
        if before.is_retired && !self.is_retired && tables.revisions().using_data(&self.id).next().is_none() {
            return Err(Violation::Immutable { id: ObjectId::from(&self.id), field: "revision" });
        }
        if before.is_retired || !self.is_retired {
            return Ok(());
        }

        let is_replaced = tables.data_objects().present_version(self).is_some();
        let mut references =
            tables.data_usage().references_to(self).filter(|(service, _)| !is_rolling_out(tables, service));
        match references.find(|(_, reference)| !(is_replaced && reference.is_pinned)) {
            Some((service, reference)) => Err(Violation::Missing {
                missing: reference.id.clone().into(),
                by: ObjectId::from(&service.id),
            }),
            None => Ok(()),
        }
    }

    fn check_removal(&self, tables: &Tables) -> Check {
        match tables.data_usage().any_user(&self.id) {
            Some(by) => Err(Violation::Missing { missing: ObjectId::from(&self.id), by }),
            None => Ok(()),
        }
    }
}
