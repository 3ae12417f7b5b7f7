//! The objects themselves, in one persistent map for each kind.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto::model::{
    Cluster, ClusterId, Dashboard, DashboardId, DataId, DataObject, HostCertificate, HostName, ImageDigest,
    Issuer, IssuerId, Keyring, KeyringId, Network, NetworkId, Node, NodeId, NotifyTarget, NotifyTargetId,
    PolicyLimit, PolicyLimitId, Revision, RevisionId, Service, ServiceId, Stack, StackName, SwarmImage, Task,
    TaskId, Token, TokenId, Volume, VolumeName,
};

use crate::state::change::Change;
use crate::state::object::{Kind, Object, ObjectId, for_all_kinds};

macro_rules! generate_tables {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        #[derive(Clone, Default)]
        pub(super) struct Objects {
            $(pub(super) $table: OrdMap<$id, Arc<$kind>>,)+
        }

        impl Objects {
            pub(super) fn get(&self, id: &ObjectId) -> Option<Object> {
                match id {
                    $(ObjectId::$kind(id) => self.$table.get(id).cloned().map(Object::$kind),)+
                }
            }

            /// Returns the replaced object of the same id.
            pub(super) fn insert(&mut self, object: Object) -> Option<Object> {
                match object {
                    $(Object::$kind(object) => self.$table.insert(object.id.clone(), object).map(Object::$kind),)+
                }
            }

            pub(super) fn remove(&mut self, id: &ObjectId) -> Option<Object> {
                match id {
                    $(ObjectId::$kind(id) => self.$table.remove(id).map(Object::$kind),)+
                }
            }

            pub(super) fn count(&self, kind: Kind) -> usize {
                match kind {
                    $(Kind::$kind => self.$table.len(),)+
                }
            }

            /// Objects come after those that they refer to.
            pub(super) fn iter(&self) -> impl Iterator<Item = Object> {
                std::iter::empty()$(.chain(self.$table.values().cloned().map(Object::$kind)))+
            }

            /// The changes that make `newer` of these objects. Parts that both share cost nothing.
            pub(super) fn diff(&self, newer: &Self) -> Vec<Change> {
                let mut changes = Vec::new();
                $(changes.extend(diff(&self.$table, &newer.$table, Object::$kind));)+
                changes
            }
        }
    };
}
for_all_kinds!(generate_tables);

fn diff<K: Ord + Clone, V: PartialEq>(
    older: &OrdMap<K, Arc<V>>,
    newer: &OrdMap<K, Arc<V>>,
    object: fn(Arc<V>) -> Object,
) -> impl Iterator<Item = Change> {
    older.diff(newer).map(move |item| match item {
        DiffItem::Add(_, after) => Change { before: None, after: Some(object(after.clone())) },
        DiffItem::Update { old, new } => {
            Change { before: Some(object(old.1.clone())), after: Some(object(new.1.clone())) }
        }
        DiffItem::Remove(_, before) => Change { before: Some(object(before.clone())), after: None },
    })
}
