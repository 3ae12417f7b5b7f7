//! Writes objects to their tables, and updates what the kinds share: the addresses in use and the cursors.
//! Nothing is checked here.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::account::AuditEntry;
use proto::model::VXLAN_ID_LIST;

use super::Tables;
use super::cursors::Cursors;
use super::held_address::{HeldAddress, held_by};
use crate::state::object::{Object, ObjectId};

impl Tables {
    pub(crate) fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    pub(crate) fn set_mark(&mut self, mark: u64) {
        self.mark = mark;
    }

    pub(crate) fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.cursors
    }

    pub(crate) fn append_audit_entry(&mut self, entry: AuditEntry) {
        Arc::make_mut(&mut self.audit_log).append(entry);
    }

    /// Lets a task share its spec with its earlier form or with its service. A decoded task has a copy of its own, which
    /// would be most of its memory.
    pub(crate) fn with_shared_spec(&self, mut object: Object, before: Option<&Object>) -> Object {
        let Object::Task(task) = &mut object else { return object };
        let earlier = before.and_then(Object::as_task).map(|earlier| &earlier.spec);
        if earlier.is_some_and(|earlier| Arc::ptr_eq(earlier, &task.spec)) {
            return object;
        }

        let service = self.service(&task.service).into_iter();
        let specs = service.flat_map(|service| std::iter::once(&service.spec).chain(&service.previous_spec));
        let same = earlier
            .into_iter()
            .chain(specs.map(|spec| &spec.task))
            .find(|spec| Arc::ptr_eq(spec, &task.spec) || **spec == task.spec);
        if let Some(same) = same {
            Arc::make_mut(task).spec = Arc::clone(same);
        }
        object
    }

    /// Releases the unique values of the object that `after` will replace, and returns that object.
    ///
    /// A task's only unique values are its addresses. It stays in the tables, so that `insert` can skip most of its indexes.
    pub(crate) fn begin_update(&mut self, after: &Object) -> Option<Object> {
        if after.as_task().is_none() {
            return self.remove(&after.id());
        }
        let before = self.get(&after.id())?;
        self.release_addresses(&before);
        Some(before)
    }

    fn release_addresses(&mut self, object: &Object) {
        for held in held_by(object) {
            self.addresses.remove(&held);
        }
    }

    /// Puts `after` in the place of `before`, its earlier form, which comes from `begin_update` or `remove`.
    pub(crate) fn insert(&mut self, after: Object, before: Option<&Object>) {
        let held_before = before.map(held_by).unwrap_or_default();
        let key = |held: &HeldAddress| (held.network.clone(), held.address, held.is_allocated);
        let held_before = BTreeSet::from_iter(held_before.iter().map(key));
        for held in held_by(&after) {
            self.addresses.insert(&held);
            if !held_before.contains(&key(&held)) {
                self.cursors.advance_address(&held);
            }
        }

        if let Some(vni) = allocated_vni(&after)
            && before.and_then(allocated_vni) != Some(vni)
        {
            self.cursors.advance_vni(vni);
        }
        if let (None, Some(created)) = (before, after.as_data_object()) {
            self.data_objects.count_as_created(created);
        }

        self.insert_row(after);
    }

    /// Takes an object out, to be replaced or for good.
    pub(crate) fn remove(&mut self, id: &ObjectId) -> Option<Object> {
        let object = self.remove_row(id)?;
        self.release_addresses(&object);
        Some(object)
    }
}

/// The VXLAN network identifier that the allocator gave to a network, unless a user chose it.
fn allocated_vni(object: &Object) -> Option<u32> {
    let network = object.as_network()?;
    let is_chosen = network.spec.driver.options.contains_key(VXLAN_ID_LIST);
    if is_chosen { None } else { network.vni() }
}
