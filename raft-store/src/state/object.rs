//! The kinds of objects that the store keeps, and one type for all of them.
//!
//! [`for_all_kinds`] is the only list of the kinds. What treats all of them alike is generated from it: the types in
//! this file, their wire form (`codec`) and the dispatch to their tables (`tables::objects`). A kind's indexes are
//! in its module of `tables`, and its invariants in `rules`.

use std::fmt;
use std::sync::Arc;

use proto::model::{
    Backup, BackupId, BackupSchedule, BackupScheduleId, BackupTarget, BackupTargetId, Cluster, ClusterId,
    CopyId, Dashboard, DashboardId, DataId, DataObject, HostCertificate, HostName, ImageDigest, Issuer,
    IssuerId, Keyring, KeyringId, Lease, LeaseId, Meta, Network, NetworkId, Node, NodeId, NotifyTarget,
    NotifyTargetId, OidcProvider, OidcProviderId, OperationId, PolicyLimit, PolicyLimitId, Revision,
    RevisionId, Service, ServiceId, Source, SourceId, Stack, StackName, Standby, SwarmImage, Task, TaskId,
    Timeline, TimelineId, Token, TokenId, Upgrade, UpgradeId, Volume, VolumeName, VolumeOperation,
};

/// Passes the kinds of objects to the macro `$generate`: the type of the objects, the type of their ids, and the name
/// of the table that holds them.
///
/// A new kind is one more line here, and one more variant in `Object` and `ObjectId` of `store.proto`. A kind stands
/// behind those that it refers to: snapshots and watches list objects in this order.
macro_rules! for_all_kinds {
    ($generate:ident) => {
        $generate! {
            Cluster, ClusterId, clusters;
            Node, NodeId, nodes;
            Network, NetworkId, networks;
            Keyring, KeyringId, keyrings;
            DataObject, DataId, data_objects;
            Volume, VolumeName, volumes;
            Lease, LeaseId, leases;
            SwarmImage, ImageDigest, swarm_images;
            Revision, RevisionId, revisions;
            Stack, StackName, stacks;
            Source, SourceId, sources;
            Service, ServiceId, services;
            Task, TaskId, tasks;
            Token, TokenId, tokens;
            PolicyLimit, PolicyLimitId, policy_limits;
            Dashboard, DashboardId, dashboards;
            OidcProvider, OidcProviderId, oidc_providers;
            Issuer, IssuerId, issuers;
            HostCertificate, HostName, host_certificates;
            NotifyTarget, NotifyTargetId, notify_targets;
            Upgrade, UpgradeId, upgrades;
            VolumeOperation, OperationId, volume_operations;
            Standby, CopyId, standbys;
            BackupTarget, BackupTargetId, backup_targets;
            BackupSchedule, BackupScheduleId, backup_schedules;
            Backup, BackupId, backups;
            Timeline, TimelineId, timelines;
        }
    };
}
pub(crate) use for_all_kinds;

macro_rules! generate_types {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        /// The kind of an object.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Kind {
            $($kind,)+
        }

        impl Kind {
            pub(crate) const ALL: &[Self] = &[$(Self::$kind,)+];
        }

        /// Cheap to clone.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Object {
            $($kind(Arc<$kind>),)+
        }

        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ObjectId {
            $($kind($id),)+
        }

        impl Object {
            pub fn id(&self) -> ObjectId {
                match self {
                    $(Self::$kind(object) => ObjectId::$kind(object.id.clone()),)+
                }
            }

            pub fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind(_) => Kind::$kind,)+
                }
            }

            pub fn meta(&self) -> &Meta {
                match self {
                    $(Self::$kind(object) => &object.meta,)+
                }
            }

            /// The same object with another version and other times.
            pub fn with_meta(mut self, meta: Meta) -> Self {
                match &mut self {
                    $(Self::$kind(object) => Arc::make_mut(object).meta = meta,)+
                }
                self
            }
        }

        impl ObjectId {
            pub fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind(_) => Kind::$kind,)+
                }
            }

            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$kind(id) => id.as_str(),)+
                }
            }
        }

        $(
            impl From<$kind> for Object {
                fn from(object: $kind) -> Self {
                    Self::$kind(Arc::new(object))
                }
            }

            impl From<Arc<$kind>> for Object {
                fn from(object: Arc<$kind>) -> Self {
                    Self::$kind(object)
                }
            }

            impl From<$id> for ObjectId {
                fn from(id: $id) -> Self {
                    Self::$kind(id)
                }
            }

            impl From<&$id> for ObjectId {
                fn from(id: &$id) -> Self {
                    Self::$kind(id.clone())
                }
            }
        )+
    };
}
for_all_kinds!(generate_types);

impl Object {
    pub fn as_node(&self) -> Option<&Arc<Node>> {
        if let Self::Node(node) = self { Some(node) } else { None }
    }

    pub fn as_network(&self) -> Option<&Arc<Network>> {
        if let Self::Network(network) = self { Some(network) } else { None }
    }

    pub fn as_data_object(&self) -> Option<&Arc<DataObject>> {
        if let Self::DataObject(object) = self { Some(object) } else { None }
    }

    pub fn as_standby(&self) -> Option<&Arc<Standby>> {
        if let Self::Standby(standby) = self { Some(standby) } else { None }
    }

    pub fn as_volume(&self) -> Option<&Arc<Volume>> {
        if let Self::Volume(volume) = self { Some(volume) } else { None }
    }

    pub fn as_service(&self) -> Option<&Arc<Service>> {
        if let Self::Service(service) = self { Some(service) } else { None }
    }

    pub fn as_source(&self) -> Option<&Arc<Source>> {
        if let Self::Source(source) = self { Some(source) } else { None }
    }

    pub fn as_task(&self) -> Option<&Arc<Task>> {
        if let Self::Task(task) = self { Some(task) } else { None }
    }
}

/// The data of a version never change, so an update leaves them out of its entry of the log.
impl Object {
    /// Returns the form in which the object is logged as the update of `before`.
    pub(crate) fn without_data_of(self, before: &Self) -> Self {
        match (&self, before) {
            (Self::DataObject(after), Self::DataObject(before)) if after.spec.data == before.spec.data => {
                after.without_data().into()
            }
            _ => self,
        }
    }

    /// Reverses [`Self::without_data_of`].
    pub(crate) fn with_data_of(mut self, before: &Self) -> Self {
        if let (Self::DataObject(after), Self::DataObject(before)) = (&mut self, before)
            && after.spec.data.expose().is_empty()
        {
            Arc::make_mut(after).spec.data = Arc::clone(&before.spec.data);
        }
        self
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BackupSchedule => f.write_str("backup schedule"),
            Self::BackupTarget => f.write_str("backup target"),
            Self::PolicyLimit => f.write_str("policy limit"),
            Self::DataObject => f.write_str("secret or config"),
            Self::HostCertificate => f.write_str("certificate"),
            Self::NotifyTarget => f.write_str("notification target"),
            Self::OidcProvider => f.write_str("OIDC provider"),
            Self::SwarmImage => f.write_str("image"),
            Self::VolumeOperation => f.write_str("operation"),
            _ => f.write_str(&format!("{self:?}").to_lowercase()),
        }
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.as_str())
    }
}

impl From<&ObjectId> for ObjectId {
    fn from(id: &ObjectId) -> Self {
        id.clone()
    }
}
