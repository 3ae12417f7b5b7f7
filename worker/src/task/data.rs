//! The secrets and configs of this node's tasks. They exist only in memory.
//!
//! The [`DataStore`] has exactly what the present stream of assignments has sent. A task that is not created yet keeps
//! its own share as [`TaskData`], so a new stream takes nothing from it, and data that no task needs go with the stream.

use std::collections::BTreeMap;

use proto::convert;
use proto::model::{ContainerSpec, DataId, DataKind, DataReference, DataSpec};
use tokio::sync::watch;

type Key = (DataKind, DataId);
/// An object that this version cannot read fails only the tasks that need it.
pub type Received = Result<DataSpec, convert::Error>;

#[derive(Debug)]
pub struct DataChange {
    pub kind: DataKind,
    pub id: DataId,
    /// `None` removes the object.
    pub data: Option<Received>,
}

#[derive(Debug, Clone, Default)]
pub struct DataStore {
    objects: watch::Sender<BTreeMap<Key, Received>>,
}

/// The secrets and configs that one task has got so far.
#[derive(Debug, Default)]
pub struct TaskData {
    objects: BTreeMap<Key, Received>,
}

impl DataStore {
    pub fn apply(&self, changes: Vec<DataChange>) {
        self.objects.send_if_modified(|objects| {
            let has_new = changes.iter().any(|change| change.data.is_some());
            for DataChange { kind, id, data } in changes {
                match data {
                    Some(data) => objects.insert((kind, id), data),
                    None => objects.remove(&(kind, id)),
                };
            }
            has_new
        });
    }

    pub fn clear(&self) {
        self.objects.send_replace(BTreeMap::new());
    }

    /// Adds what has arrived for `container` to `data`, and returns the first reference that still lacks its data.
    pub fn collect<'a>(
        &self,
        container: &'a ContainerSpec,
        data: &mut TaskData,
    ) -> Option<&'a DataReference> {
        let objects = self.objects.borrow();
        let arrived =
            container.data_references.iter().filter_map(|reference| objects.get_key_value(&key(reference)));
        data.objects.extend(arrived.map(|(key, received)| (key.clone(), received.clone())));
        container.data_references.iter().find(|reference| data.get(reference).is_none())
    }

    /// Collects until `data` are complete. `on_missing` is called whenever a reference still lacks its data.
    pub async fn complete<'a>(
        &self,
        container: &'a ContainerSpec,
        data: &mut TaskData,
        mut on_missing: impl FnMut(&'a DataReference),
    ) {
        let mut arrivals = self.objects.subscribe();
        while let Some(missing) = self.collect(container, data) {
            on_missing(missing);
            // The sender lives as long as self.
            let _ = arrivals.changed().await;
        }
    }
}

impl TaskData {
    pub fn get(&self, reference: &DataReference) -> Option<&Received> {
        self.objects.get(&key(reference))
    }

    pub fn has_template(&self) -> bool {
        self.objects.values().flatten().any(|spec| spec.is_template)
    }
}

fn key(reference: &DataReference) -> Key {
    (reference.kind, reference.id.clone())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::task::samples;

    #[test]
    fn data_are_freed_when_neither_the_stream_nor_a_task_has_them() {
        let secrets = vec![samples::secret("a", ""), samples::secret("b", "")];
        let container =
            ContainerSpec::try_from(proto::wire::ContainerSpec { secrets, ..Default::default() }).unwrap();
        let (store, mut data) = (DataStore::default(), TaskData::default());
        let first = samples::data(DataKind::Secret, "a", b"1", false);
        let Some(Ok(spec)) = &first.data else { panic!() };
        let bytes = Arc::downgrade(&spec.data);
        store.apply(vec![first, samples::data(DataKind::Config, "b", b"2", false)]);
        assert_eq!(store.collect(&container, &mut data).unwrap().name, "b", "a config is no secret");

        store.clear();
        store.apply(vec![samples::data(DataKind::Secret, "b", b"2", false)]);
        assert_eq!(store.collect(&container, &mut data), None, "the task has kept the first one");
        drop(data);
        assert!(bytes.upgrade().is_none());
        store.apply(vec![DataChange { kind: DataKind::Secret, id: "id-b".into(), data: None }]);
        assert!(store.objects.borrow().is_empty());
    }
}
