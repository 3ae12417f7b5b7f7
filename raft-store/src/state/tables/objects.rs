//! The operations that treat all kinds of objects alike. Each one dispatches to the table of the kind.

use super::Tables;
use crate::state::change::Change;
use crate::state::object::{Kind, Object, ObjectId, for_all_kinds};

macro_rules! generate_dispatch {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        impl Tables {
            pub fn get(&self, id: &ObjectId) -> Option<Object> {
                match id {
                    $(ObjectId::$kind(id) => self.$table.get(id).cloned().map(Object::$kind),)+
                }
            }

            pub fn count(&self, kind: Kind) -> usize {
                match kind {
                    $(Kind::$kind => self.$table.len(),)+
                }
            }

            /// Objects come after those that they refer to.
            pub fn objects(&self) -> impl Iterator<Item = Object> {
                std::iter::empty()$(.chain(self.$table.iter().cloned().map(Object::$kind)))+
            }

            /// The changes that turn these tables into `newer`. Parts that both share cost nothing.
            pub fn diff(&self, newer: &Self) -> Vec<Change> {
                let mut changes = Vec::new();
                $(changes.extend(self.$table.diff(&newer.$table, Object::$kind));)+
                changes
            }

            pub(super) fn insert_row(&mut self, object: Object) {
                match object {
                    $(Object::$kind(object) => {
                        self.$table.insert(object);
                    })+
                }
            }

            pub(super) fn remove_row(&mut self, id: &ObjectId) -> Option<Object> {
                match id {
                    $(ObjectId::$kind(id) => self.$table.remove(id).map(Object::$kind),)+
                }
            }
        }
    };
}
for_all_kinds!(generate_dispatch);
