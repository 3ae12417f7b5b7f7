//! The revisions of stacks, with the versions of secrets and configs that they keep for a rollback.

use std::ops::Deref;
use std::sync::Arc;

use proto::model::{DataId, Revision, RevisionId};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Default)]
pub struct Revisions {
    table: Table<Revision>,
    by_data: Index<DataId, RevisionId>,
}

impl Deref for Revisions {
    type Target = Table<Revision>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Revisions {
    pub(crate) fn using_data(&self, version: &DataId) -> impl Iterator<Item = &RevisionId> {
        self.by_data.values(version)
    }

    pub(super) fn insert(&mut self, revision: Arc<Revision>) {
        self.add_to_indexes(&revision);
        self.table.insert(revision);
    }

    pub(super) fn remove(&mut self, id: &RevisionId) -> Option<Arc<Revision>> {
        let revision = self.table.remove(id)?;
        self.remove_from_indexes(&revision);
        Some(revision)
    }

    fn add_to_indexes(&mut self, revision: &Revision) {
        for version in &revision.data {
            self.by_data.insert(version, revision.id.clone());
        }
    }

    fn remove_from_indexes(&mut self, revision: &Revision) {
        for version in &revision.data {
            self.by_data.remove(version, &revision.id);
        }
    }
}
