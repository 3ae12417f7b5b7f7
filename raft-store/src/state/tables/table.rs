//! The objects of one kind, in a persistent map by their ids.
//!
//! A kind with indexes wraps its [`Table`] and dereferences to it. That gives every kind the same basic
//! queries, while writes must go through the wrapper, which keeps the indexes up to date.

use std::borrow::Borrow;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto::model;

use crate::state::change::Change;
use crate::state::object::{Object, for_all_kinds};

/// An object that a [`Table`] can hold.
pub trait Row: PartialEq {
    type Id: Ord + Clone + Borrow<str>;

    fn id(&self) -> &Self::Id;
}

macro_rules! generate_rows {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        $(impl Row for model::$kind {
            type Id = model::$id;

            fn id(&self) -> &Self::Id {
                &self.id
            }
        })+
    };
}
for_all_kinds!(generate_rows);

/// All iterators are in the order of the ids.
#[derive(Clone, PartialEq)]
pub struct Table<T: Row>(OrdMap<T::Id, Arc<T>>);

// A derived implementation would require `T: Default`.
impl<T: Row> Default for Table<T> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<T: Row> Table<T> {
    pub fn get(&self, id: &T::Id) -> Option<&Arc<T>> {
        self.0.get(id)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<T>> + ExactSizeIterator {
        self.0.values()
    }

    /// Starts at the id `start`, so that a page of a long list costs only its own objects.
    pub fn iter_from(&self, start: T::Id) -> impl Iterator<Item = &Arc<T>> {
        self.0.range::<_, T::Id>(start..).map(|(_, object)| object)
    }

    pub fn by_id_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<T>> {
        self.0
            .range::<_, str>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(move |(id, _)| Borrow::<str>::borrow(*id).starts_with(prefix))
            .map(|(_, object)| object)
    }

    pub(super) fn as_map(&self) -> &OrdMap<T::Id, Arc<T>> {
        &self.0
    }

    pub(super) fn diff(&self, newer: &Self, to_object: fn(Arc<T>) -> Object) -> impl Iterator<Item = Change> {
        self.0.diff(&newer.0).map(move |item| {
            let (before, after) = match item {
                DiffItem::Add(_, after) => (None, Some(after)),
                DiffItem::Update { old: (_, before), new: (_, after) } => (Some(before), Some(after)),
                DiffItem::Remove(_, before) => (Some(before), None),
            };
            Change { before: before.cloned().map(to_object), after: after.cloned().map(to_object) }
        })
    }

    /// Returns the object that was replaced.
    pub(super) fn insert(&mut self, object: Arc<T>) -> Option<Arc<T>> {
        self.0.insert(object.id().clone(), object)
    }

    pub(super) fn remove(&mut self, id: &T::Id) -> Option<Arc<T>> {
        self.0.remove(id)
    }
}
