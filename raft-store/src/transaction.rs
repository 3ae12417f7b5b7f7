//! Records the writes of an update on a snapshot, and makes a change set of them.
//!
//! A transaction can be read like the tables, and includes its own writes. It checks nothing: the state machine checks
//! versions and invariants.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::SystemTime;

use proto::account::AuditEntry;
use proto::model::{Node, NodeId, Service, ServiceId, Task, TaskId, TaskState};

use crate::ids::Term;
use crate::state::change::Change;
use crate::state::change_set::{Proposal, ProposalId, Write};
use crate::state::object::{Object, ObjectId};
use crate::state::tables::Tables;
use crate::watch::View;

pub struct Transaction {
    base: View,
    now: SystemTime,
    /// The base with the writes so far. It is made at the first read after a write, and doubles the cost of each
    /// write. Transactions that only use `base` and the lookups by id never need it.
    written: OnceCell<Tables>,
    /// The writes in the order in which they came. An object that was created and removed again leaves a gap.
    writes: Vec<Option<Write>>,
    positions: BTreeMap<ObjectId, usize>,
    expected: BTreeMap<ObjectId, u64>,
    audit_entries: Vec<AuditEntry>,
    outdated: bool,
    /// False while each update changes a task's state, as nearly all do. They need no second comparison with the base.
    must_compare: bool,
}

impl Transaction {
    pub(crate) fn new(base: View, now: SystemTime) -> Self {
        Self {
            base,
            now,
            written: OnceCell::new(),
            writes: Vec::new(),
            positions: BTreeMap::new(),
            expected: BTreeMap::new(),
            audit_entries: Vec::new(),
            outdated: false,
            must_compare: false,
        }
    }

    /// Returns a transaction that starts from the present state of this one, and is never committed.
    #[must_use]
    pub fn trial(&self) -> Self {
        Self::trial_on(Tables::clone(self).into(), self.now)
    }

    /// Returns a transaction that is never committed, to find out what a change would do.
    pub fn trial_on(view: View, now: SystemTime) -> Self {
        Self::new(view, now)
    }

    /// Returns the time that the store writes into the objects.
    pub fn now(&self) -> SystemTime {
        self.now
    }

    /// The tables without this transaction's writes, for reads that they do not affect.
    pub fn base(&self) -> &Tables {
        &self.base
    }

    pub fn get(&self, id: &ObjectId) -> Option<Object> {
        self.written_object(id).map_or_else(|| self.base.get(id), |object| object.cloned())
    }

    pub fn task(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.written_object(&id.into()).map_or_else(|| self.base.task(id), |object| object?.as_task())
    }

    pub fn node(&self, id: &NodeId) -> Option<&Arc<Node>> {
        self.written_object(&id.into()).map_or_else(|| self.base.node(id), |object| object?.as_node())
    }

    pub fn service(&self, id: &ServiceId) -> Option<&Arc<Service>> {
        self.written_object(&id.into()).map_or_else(|| self.base.service(id), |object| object?.as_service())
    }

    /// Returns `None` if the object was not written, and `Some(None)` if it was removed.
    fn written_object(&self, id: &ObjectId) -> Option<Option<&Object>> {
        Some(match &self.writes[*self.positions.get(id)?] {
            Some(Write::Create(object) | Write::Update(object)) => Some(object),
            Some(Write::Remove { .. }) | None => None,
        })
    }

    /// The object's id must be new. `meta` is written by the store.
    pub fn create(&mut self, object: impl Into<Object>) {
        let object = object.into();
        self.put(&object);
        self.record(object.id(), Write::Create(object));
    }

    /// Replaces the object that has this id. `meta.version` must be as it was read: the update is refused if the
    /// object has changed since. An update that changes nothing is dropped.
    pub fn update(&mut self, object: impl Into<Object>) {
        let object = object.into();
        let id = object.id();
        if let Some(before) = self.base.get(&id) {
            self.outdated |= before.meta().version > object.meta().version;
            self.must_compare |= task_states(&before) == task_states(&object);
        }
        self.put(&object);
        self.record(id, Write::Update(object));
    }

    /// Does nothing if there is no such object.
    pub fn remove(&mut self, id: impl Into<ObjectId>) {
        let id = id.into();
        if let Some(object) = self.get(&id) {
            if let Some(tables) = self.written.get_mut() {
                tables.remove(&id);
            }
            let version = object.meta().version;
            self.record(id.clone(), Write::Remove { id, version });
        }
    }

    /// Makes the update a conflict if the object changes before the update is applied, though it is only read here.
    pub fn expect_unchanged(&mut self, id: impl Into<ObjectId>) {
        let id = id.into();
        let version = self.base.get(&id).map_or(0, |object| object.meta().version);
        self.expected.insert(id, version);
    }

    /// Appends an entry to the audit log, if this transaction is committed.
    pub fn audit(&mut self, entry: AuditEntry) {
        self.audit_entries.push(entry);
    }

    /// The writes so far, even those that change nothing.
    pub fn changes(&self) -> impl Iterator<Item = Change> {
        self.writes.iter().flatten().map(|write| Change {
            before: self.base.get(&write.id()),
            after: match write {
                Write::Create(object) | Write::Update(object) => Some(object.clone()),
                Write::Remove { .. } => None,
            },
        })
    }

    fn put(&mut self, object: &Object) {
        if let Some(tables) = self.written.get_mut() {
            put(tables, object);
        }
    }

    fn write_all(&self) -> Tables {
        let mut tables = Tables::clone(&self.base);
        for write in self.writes.iter().flatten() {
            match write {
                Write::Create(object) | Write::Update(object) => put(&mut tables, object),
                Write::Remove { id, .. } => drop(tables.remove(id)),
            }
        }
        tables
    }

    fn record(&mut self, id: ObjectId, write: Write) {
        let position = *self.positions.entry(id).or_insert(self.writes.len());
        if position == self.writes.len() {
            return self.writes.push(Some(write));
        }
        self.must_compare = true;
        let earlier = self.writes[position].take();
        self.writes[position] = match (earlier, write) {
            (Some(Write::Create(_)), Write::Remove { .. }) => None,
            (None | Some(Write::Create(_)), Write::Create(object) | Write::Update(object)) => {
                Some(Write::Create(object))
            }
            // An object that was removed and created again under the same id counts as updated.
            (Some(Write::Remove { version, .. }), Write::Create(object)) => {
                let meta = proto::model::Meta { version, ..*object.meta() };
                Some(Write::Update(object.with_meta(meta)))
            }
            (_, write) => Some(write),
        };
    }

    /// Returns whether an object was updated from an older version than the one in the view. Trying again would not
    /// help.
    pub(crate) fn is_outdated(&self) -> bool {
        self.outdated
    }

    /// Returns whether there are writes, even if they change nothing.
    pub(crate) fn writes_something(&self) -> bool {
        self.writes.iter().any(Option::is_some)
    }

    /// Returns `None` if nothing changes.
    pub(crate) fn into_proposal(self, id: ProposalId, term: Option<Term>) -> Option<Proposal> {
        let base = self.base;
        let logged = |write: Write| match write {
            Write::Update(object) if self.must_compare => match base.get(&object.id()) {
                Some(before) if task_states(&before) == task_states(&object) && before == object => None,
                Some(before) => Some(Write::Update(object.without_data_of(&before))),
                None => Some(Write::Update(object)),
            },
            _ => Some(write),
        };
        let writes: Vec<Write> = self.writes.into_iter().flatten().filter_map(logged).collect();
        if writes.is_empty() && self.audit_entries.is_empty() {
            return None;
        }
        let expected = self.expected.into_iter().collect();
        Some(Proposal {
            id,
            base: base.index(),
            at: self.now,
            term,
            writes,
            expected,
            audit_entries: self.audit_entries,
        })
    }
}

/// Much cheaper to compare than a whole task.
fn task_states(object: &Object) -> Option<(TaskState, TaskState)> {
    object.as_task().map(|task| (task.status.state, task.desired))
}

fn put(tables: &mut Tables, object: &Object) {
    let before = tables.begin_update(object);
    tables.insert(object.clone(), before.as_ref());
}

impl Deref for Transaction {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        if self.writes.is_empty() { &self.base } else { self.written.get_or_init(|| self.write_all()) }
    }
}
