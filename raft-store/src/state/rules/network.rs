//! Networks: their names, VXLAN network identifiers and subnets are unique, one at most is for ingress, and one that is in
//! use stays.

use proto::model::Network;

use super::{Check, Rules};
use crate::state::object::{Kind, Object, ObjectId};
use crate::state::tables::{Tables, subnets};
use crate::state::violation::{AddressOwner, Violation};

impl Rules for Network {
    fn check_unique(&self, tables: &Tables) -> Check {
        if let Some(by) = tables.networks().by_name(self.name()) {
            let name = self.name().into();
            return Err(Violation::NameTaken { kind: Kind::Network, name, by: ObjectId::from(&by.id) });
        }
        if let Some(vni) = self.vni()
            && let Some(by) = tables.networks().vni_owner(vni)
        {
            return Err(Violation::VniTaken { vni, by: by.clone() });
        }
        if self.spec.ingress
            && let Some(other) = tables.networks().ingress()
        {
            return Err(Violation::Exists { id: ObjectId::from(&other.id) });
        }

        // The network's own subnets must not overlap either.
        let mut taken = tables.networks().subnets().clone();
        for subnet in subnets::of(self) {
            if let Some((other, owner)) = taken.overlapping(&subnet) {
                let name = tables.networks().get(owner).map_or(self.name(), |owner| owner.name()).into();
                return Err(Violation::SubnetOverlap { subnet, other: *other, name });
            }
            taken.insert(subnet, &self.id);
        }
        Ok(())
    }

    /// The network from which this one takes its settings is known by its name only.
    fn check_references(&self, _before: Option<&Object>, tables: &Tables) -> Check {
        match self.spec.config_from_swarm() {
            Some(name) if tables.networks().by_name(name).is_none() => Err(Violation::Missing {
                missing: ObjectId::Network(name.into()),
                by: ObjectId::from(&self.id),
            }),
            _ => Ok(()),
        }
    }

    /// A network is in use while a service names it, a task holds an address on it, a node is attached to it or another
    /// network has its settings.
    fn check_removal(&self, tables: &Tables) -> Check {
        let services = tables.services().by_network(&self.id).map(|service| ObjectId::from(&service.id));
        let tasks = tables.tasks().by_network(&self.id).filter(|task| !task.status.state.is_terminal());
        let tasks = tasks.map(|task| ObjectId::from(&task.id));
        let nodes = tables.nodes().attached_to(&self.id).map(|node| ObjectId::from(&node.id));
        let others = tables.networks().configured_from(self.name()).map(|other| ObjectId::from(&other.id));
        let by: Vec<ObjectId> = services.chain(tasks).chain(nodes).chain(others).collect();
        let holds_address = |owner: &AddressOwner| matches!(owner, AddressOwner::Task(_));
        let is_held = tables.addresses().on_network(&self.id).any(|(_, owner)| holds_address(owner));
        if by.is_empty() && !is_held {
            return Ok(());
        }
        Err(Violation::InUse { network: self.id.clone(), by })
    }
}
