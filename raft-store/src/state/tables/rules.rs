//! The rules of each kind of object: its indexes, and the invariants that the state machine checks.
//!
//! A check looks at tables in which all objects of the change set have released their earlier names and addresses.

mod account;
mod data;
mod network;
mod node;
mod notify_target;
mod service;
mod stack;
mod task;

use proto::model::{Cluster, HostCertificate, Issuer, Keyring, SwarmImage, Volume};

use super::Tables;
use super::held_address::held_by;
use crate::state::object::{Object, ObjectId, for_all_kinds};
use crate::state::violation::Violation;

pub(crate) type Check = Result<(), Violation>;

/// The defaults are those of a kind that is found by its id alone, holds no address and refers to no other object.
pub(crate) trait Rules {
    /// The most objects of the kind that a swarm has. A manager holds all of them in memory.
    ///
    /// The result of an entry depends on the limit, so it must be the same on all managers. It may be raised only
    /// together with something that makes all of them change it at the same entry.
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 17
    }

    /// Checks that no other object has the same unique fields. Addresses are checked for all kinds alike.
    fn check_unique(&self, _tables: &Tables) -> Check {
        Ok(())
    }

    /// Checks that the object may follow `before`, its earlier form.
    fn check_transition(&self, _before: &Object) -> Check {
        Ok(())
    }

    /// Checks that the objects to which the object refers exist.
    ///
    /// Only references that `before` does not have are checked: an object may outlive what it once referred to, and
    /// must still be updatable then.
    fn check_references(&self, _before: Option<&Object>, _tables: &Tables) -> Check {
        Ok(())
    }

    /// Checks that nothing needs the object, which is removed.
    fn check_removal(&self, _tables: &Tables) -> Check {
        Ok(())
    }
}

macro_rules! generate_dispatch {
    ($($kind:ident, $id:ident, $table:ident;)+) => {
        impl Object {
            pub(crate) fn rules(&self) -> &dyn Rules {
                match self {
                    $(Self::$kind(object) => &**object,)+
                }
            }
        }
    };
}
for_all_kinds!(generate_dispatch);

impl Rules for Keyring {}

impl Rules for HostCertificate {}

impl Rules for Issuer {}

impl Rules for Volume {}

impl Rules for SwarmImage {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 14
    }
}

impl Rules for Cluster {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }

    fn check_unique(&self, tables: &Tables) -> Check {
        match tables.cluster() {
            Some(cluster) => Err(Violation::Exists { id: ObjectId::from(&cluster.id) }),
            None => Ok(()),
        }
    }

    /// The manager that narrows the policy may not know a service that another one has just written.
    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let Some(Object::Cluster(before)) = before else { return Ok(()) };
        let (old, new) = (before.spec.task_policy, self.spec.task_policy);
        let mut containers = tables.services().map(|service| &service.spec.task.container);
        let is_needed = old != new
            && containers.any(|container| {
                (old.allow_privileged && !new.allow_privileged && container.privileged)
                    || (old.allow_devices && !new.allow_devices && !container.devices.is_empty())
            });
        if is_needed {
            return Err(Violation::Immutable { id: ObjectId::from(&self.id), field: "task_policy" });
        }
        Ok(())
    }
}

impl Tables {
    /// Checks that there are not too many objects of a kind, now that `added` is among them.
    pub(crate) fn check_limit(&self, added: &Object) -> Check {
        let (kind, limit) = (added.kind(), added.rules().limit(self));
        if self.count(kind) <= limit { Ok(()) } else { Err(Violation::TooMany { kind, limit }) }
    }

    /// Checks that no other object holds an address of `after`.
    pub(crate) fn check_addresses(&self, after: &Object) -> Check {
        for held in held_by(after) {
            let address = held.address.addr();
            if let Some(by) = self.addresses.owner(&held.network, address)
                && *by != held.owner
            {
                return Err(Violation::AddressTaken { network: held.network, address, by: by.clone() });
            }
        }
        Ok(())
    }
}
