//! The indexes of secrets and configs: their names, their versions, and the services and tasks that need them.

use std::sync::Arc;

use imbl::OrdMap;
use proto::model::{DataId, DataKind, DataObject, DataReference, RevisionId, Service, Text};

use super::Tables;
use super::index::Index;

#[derive(Clone, Default)]
pub(super) struct DataIndexes {
    /// The versions that are not retired.
    pub(super) names: OrdMap<(DataKind, Text), DataId>,
    /// The retired versions, by their origin.
    pub(super) retired: Index<DataId, DataId>,
    pub(super) revisions: Index<DataId, RevisionId>,
    /// The size of the data of all versions.
    pub(super) bytes: usize,
    /// The size of the versions that were created since the tables were read from a snapshot. It differs between managers.
    pub(super) created_bytes: usize,
}

impl Tables {
    /// Returns the present version.
    pub fn data_by_name(&self, kind: DataKind, name: &str) -> Option<&Arc<DataObject>> {
        self.data_object(self.data.names.get(&(kind, Text::from(name)))?)
    }

    /// Returns the present versions, in the order of their names.
    pub fn data_objects(&self, kind: DataKind) -> impl Iterator<Item = &Arc<DataObject>> {
        let names = self.data.names.range((kind, Text::from(""))..);
        names.take_while(move |((of, _), _)| *of == kind).filter_map(|(_, id)| self.data_object(id))
    }

    /// Returns the present version of the secret or config of which `version` is one; `None` if it was removed.
    pub fn present_version(&self, version: &DataObject) -> Option<&Arc<DataObject>> {
        let named = self.data_by_name(version.spec.kind, version.name());
        named.filter(|named| named.origin == version.origin)
    }

    pub fn retired_data(&self) -> impl Iterator<Item = &DataId> {
        self.data.retired.pairs().map(|(_, id)| id)
    }

    /// Returns an object that needs the version: a service for its spec or its previous spec, a task that has not
    /// ended, or the revision of a stack.
    pub fn data_user(&self, id: &DataId) -> Option<crate::ObjectId> {
        let service = self.services.using_data(id).next();
        let task = self.tasks.using_data(id).next();
        let revision = || self.data.revisions.get(id)?.get_min().map(Into::into);
        service.map(Into::into).or_else(|| task.map(Into::into)).or_else(revision)
    }

    /// Returns each reference of a service's spec to `version` or to a retired version of the same secret or config.
    pub fn references_to<'a>(
        &'a self,
        version: &'a DataObject,
    ) -> impl Iterator<Item = (&'a Arc<Service>, &'a DataReference)> {
        let retired = self.data.retired.get(&version.origin).into_iter().flatten();
        let versions = std::iter::once(&version.id).chain(retired.filter(|id| **id != version.id));
        versions.flat_map(move |id| {
            let services = self.services.using_data(id);
            services.filter_map(|service| self.service(service)).flat_map(move |service| {
                let references = service.spec.task.container.data_references.iter();
                references.filter(move |found| found.id == *id).map(move |found| (service, found))
            })
        })
    }

    pub(crate) fn created_data_bytes(&self) -> usize {
        self.data.created_bytes
    }
}
