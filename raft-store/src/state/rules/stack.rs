//! Stacks and their revisions: a revision keeps the versions of its secrets and configs.

use proto::model::{Revision, Source, Stack};

use super::{Check, Rules};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for Stack {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 12
    }
}

impl Rules for Source {
    fn limit(&self, _tables: &Tables) -> usize {
        Self::LIMIT
    }
}

impl Rules for Revision {
    fn check_references(&self, _before: Option<&Object>, tables: &Tables) -> Check {
        match self.data.iter().find(|version| tables.data_objects().get(version).is_none()) {
            Some(missing) => {
                Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&self.id) })
            }
            None => Ok(()),
        }
    }
}
