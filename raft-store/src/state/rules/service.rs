//! Services: their names, routes and ports in the mesh are unique, and the networks, secrets and configs that they name
//! exist.

use std::collections::BTreeSet;

use proto::capabilities::Capability;
use proto::model::{DataId, NetworkId, PortConfig, Service};

use super::{Check, Rules};
use crate::state::object::{Kind, Object, ObjectId};
use crate::state::tables::Tables;
use crate::state::tables::services::{data_versions, networks, ports};
use crate::state::violation::Violation;

/// A version that is new to the service must be the present one: no later update would bring the service along.
/// Only a clone that runs on a backup gets the versions of an earlier time.
fn check_data(service: &Service, before: Option<&Service>, tables: &Tables) -> Check {
    let old: BTreeSet<DataId> = before.into_iter().flat_map(data_versions).collect();
    let is_usable = |id: &DataId| {
        tables.data_objects().get(id).is_some_and(|version| !version.is_retired || service.id.is_sandboxed())
    };
    match data_versions(service).find(|id| !old.contains(id) && !is_usable(id)) {
        Some(missing) => Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&service.id) }),
        None => Ok(()),
    }
}

impl Rules for Service {
    fn check_unique(&self, tables: &Tables) -> Check {
        if let Some(by) = tables.services().by_name(self.name()) {
            return Err(Violation::NameTaken {
                kind: Kind::Service,
                name: self.name().into(),
                by: ObjectId::from(&by.id),
            });
        }
        for route in &self.spec.routes {
            if let Some((by, _)) = tables.routes().conflict(&self.id, route) {
                return Err(Violation::RouteTaken { route: route.location(), by: by.name().into() });
            }
        }
        // Version 0.2 ignores the address here. An entry must have the same result on its managers, and when its log is
        // replayed.
        let can_share = || tables.nodes().managers().all(|manager| manager.can(Capability::SharedPorts));
        for (port, config) in ports(self) {
            let claimed = PortConfig { host_ip: config.host_ip.filter(|_| can_share()), ..config.clone() };
            if let Some(by) = tables.services().port_conflict(&self.id, &claimed) {
                return Err(Violation::PortTaken { port: port.to_string(), by: by.name().into() });
            }
        }
        Ok(())
    }

    fn check_references(&self, before: Option<&Object>, tables: &Tables) -> Check {
        let before = before.and_then(Object::as_service);
        check_data(self, before.map(|before| &**before), tables)?;
        let is_old =
            |id: &NetworkId| before.is_some_and(|before| networks(before).any(|network| network == id));
        match networks(self).find(|id| !is_old(id) && tables.networks().get(id).is_none()) {
            Some(missing) => {
                Err(Violation::Missing { missing: missing.into(), by: ObjectId::from(&self.id) })
            }
            None => Ok(()),
        }
    }
}
