//! The versions of secrets and configs. A name leads to its present version; earlier ones are retired, and
//! stay while something uses them.

use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{DataId, DataKind, DataObject, Text};

use super::index::Index;
use super::table::Table;

#[derive(Clone, Default)]
pub struct DataObjects {
    table: Table<DataObject>,
    /// The versions that are not retired.
    names: OrdMap<(DataKind, Text), DataId>,
    /// The retired versions, by their origin.
    retired: Index<DataId, DataId>,
    /// The size of the data of all versions.
    bytes: usize,
    /// The size of the versions that were created since the tables were read from a snapshot. It differs between managers.
    created_bytes: usize,
}

impl Deref for DataObjects {
    type Target = Table<DataObject>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl DataObjects {
    /// Returns the present version.
    pub fn by_name(&self, kind: DataKind, name: &str) -> Option<&Arc<DataObject>> {
        self.get(self.names.get(&(kind, Text::from(name)))?)
    }

    /// Returns the present versions, in the order of their names.
    pub fn by_kind(&self, kind: DataKind) -> impl Iterator<Item = &Arc<DataObject>> {
        let names = self.names.range((kind, Text::from(""))..);
        names.take_while(move |((of, _), _)| *of == kind).filter_map(|(_, id)| self.get(id))
    }

    /// Returns the present version of the secret or config of which `version` is one; `None` if it was removed.
    pub fn present_version(&self, version: &DataObject) -> Option<&Arc<DataObject>> {
        let named = self.by_name(version.spec.kind, version.name());
        named.filter(|named| named.origin == version.origin)
    }

    pub fn retired(&self) -> impl Iterator<Item = &DataId> {
        self.retired.pairs().map(|(_, id)| id)
    }

    pub(crate) fn created_bytes(&self) -> usize {
        self.created_bytes
    }

    pub(crate) fn total_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn retired_versions_of(&self, origin: &DataId) -> impl Iterator<Item = &DataId> {
        self.retired.values(origin)
    }

    pub(super) fn count_as_created(&mut self, version: &DataObject) {
        self.created_bytes += version.spec.data.expose().len();
    }

    pub(super) fn insert(&mut self, version: Arc<DataObject>) {
        self.add_to_indexes(&version);
        self.table.insert(version);
    }

    pub(super) fn remove(&mut self, id: &DataId) -> Option<Arc<DataObject>> {
        let version = self.table.remove(id)?;
        self.remove_from_indexes(&version);
        Some(version)
    }

    fn add_to_indexes(&mut self, version: &DataObject) {
        self.bytes += version.spec.data.expose().len();
        if version.is_retired {
            self.retired.insert(&version.origin, version.id.clone());
        } else {
            self.names.insert((version.spec.kind, version.name().into()), version.id.clone());
        }
    }

    fn remove_from_indexes(&mut self, version: &DataObject) {
        self.bytes -= version.spec.data.expose().len();
        self.retired.remove(&version.origin, &version.id);
        let name = (version.spec.kind, version.name().into());
        if self.names.get(&name) == Some(&version.id) {
            self.names.remove(&name);
        }
    }
}
