//! The invariants that the state machine checks, by kind of object. Rules only read the tables.
//!
//! A check looks at tables in which all objects of the change set have released their earlier names and addresses.

mod account;
mod backup;
mod cluster;
mod data;
mod network;
mod node;
mod notify_target;
mod service;
mod stack;
mod task;
mod volume_operation;

use proto::model::{HostCertificate, Issuer, Keyring, Lease, Standby, SwarmImage, Timeline, Upgrade, Volume};

use super::object::{Object, for_all_kinds};
use super::tables::Tables;
use super::tables::held_address::held_by;
use super::violation::Violation;

pub(crate) type Check = Result<(), Violation>;

/// The defaults suit a kind that has no unique field and refers to no other object.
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

impl Rules for Lease {}

impl Rules for HostCertificate {}

impl Rules for Timeline {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }
}

impl Rules for Upgrade {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }
}

impl Rules for Issuer {}

impl Rules for Volume {}

impl Rules for Standby {}

impl Rules for SwarmImage {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 14
    }
}

/// Checks that there are not too many objects of a kind, now that `added` is among them.
pub(crate) fn check_limit(added: &Object, tables: &Tables) -> Check {
    let kind = added.kind();
    let limit = added.rules().limit(tables);
    if tables.count(kind) <= limit { Ok(()) } else { Err(Violation::TooMany { kind, limit }) }
}

/// Checks that no other object holds an address of `after`.
pub(crate) fn check_addresses(after: &Object, tables: &Tables) -> Check {
    for held in held_by(after) {
        let address = held.address.addr();
        if let Some(by) = tables.addresses().owner(&held.network, address)
            && *by != held.owner
        {
            return Err(Violation::AddressTaken { network: held.network, address, by: by.clone() });
        }
    }
    Ok(())
}
