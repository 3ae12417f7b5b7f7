//! Finds errors in what was allocated: addresses, VXLAN network identifiers and subnets that are in use twice, are
//! outside of their range, or are not released.
//!
//! The audit works from the objects alone, so it finds what an index, or a check of the state machine, has missed. The
//! state machine runs it in debug builds, tests after every step.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use proto::model::{Hosts, MAX_VNI, MESH_NODE_ADDRESSES, NetworkId, Subnet};

use super::object::ObjectId;
use super::tables::held_address::{HeldAddress, held_by};
use super::tables::{Tables, subnets};
use super::violation::AddressOwner;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocationError {
    #[error("address {address} of network {network} is held by {first} and by {second}")]
    SharedAddress { network: NetworkId, address: IpAddr, first: AddressOwner, second: AddressOwner },
    #[error("{owner} holds {address}, which is no address of network {network}")]
    ForeignAddress { network: NetworkId, address: IpNet, owner: AddressOwner },
    #[error("address {address} of network {network} counts as held by {owner}, who does not hold it")]
    LeakedAddress { network: NetworkId, address: IpAddr, owner: AddressOwner },
    #[error("address {address} of network {network} is held by {owner} and counts as free")]
    UntrackedAddress { network: NetworkId, address: IpAddr, owner: AddressOwner },
    #[error("subnets {one} and {other} overlap")]
    OverlappingSubnets { one: IpNet, other: IpNet },
    #[error("network {network} has the VXLAN network identifier {vni}, which {other} has too")]
    SharedVni { vni: u32, network: NetworkId, other: NetworkId },
    #[error("network {network} has the VXLAN network identifier {vni}, which is not valid")]
    InvalidVni { vni: u32, network: NetworkId },
    #[error("VXLAN network identifier {vni} is reserved for network {network}, which does not use it")]
    LeakedVni { vni: u32, network: NetworkId },
    #[error("the last address of {0} is kept, and it does not exist")]
    LeakedCursor(ObjectId),
}

type Owners = BTreeMap<(NetworkId, IpAddr), AddressOwner>;

pub fn allocation_errors(tables: &Tables) -> Vec<AllocationError> {
    let mut audit = Audit { tables, errors: Vec::new() };
    let owners = audit.check_objects();
    audit.check_addresses(&owners);
    audit.check_vnis();
    audit.check_subnets();
    audit.check_cursors();
    audit.errors
}

/// # Panics
///
/// There is an allocation error. Addresses and identifiers that are out of range are left to the allocator's
/// tests, since the state machine admits them.
pub(crate) fn assert_sound(tables: &Tables) {
    use AllocationError::{ForeignAddress, InvalidVni};
    let mut errors = allocation_errors(tables);
    errors.retain(|error| !matches!(error, ForeignAddress { .. } | InvalidVni { .. }));
    assert!(errors.is_empty(), "allocation errors at index {}: {errors:?}", tables.index());
}

struct Audit<'a> {
    tables: &'a Tables,
    errors: Vec<AllocationError>,
}

impl Audit<'_> {
    /// Checks the addresses that the objects hold, and returns their owners.
    fn check_objects(&mut self) -> Owners {
        let mut owners = Owners::new();
        for held in self.tables.objects().flat_map(|object| held_by(&object)) {
            let is_foreign = !self.is_usable(&held);
            let HeldAddress { network, address, owner, .. } = held;
            if is_foreign {
                self.errors.push(AllocationError::ForeignAddress {
                    network: network.clone(),
                    address,
                    owner: owner.clone(),
                });
            }

            let address = address.addr();
            if let Some(first) = owners.insert((network.clone(), address), owner.clone())
                && first != owner
            {
                self.errors.push(AllocationError::SharedAddress { network, address, first, second: owner });
            }
        }
        owners
    }

    /// Returns whether the address belongs to a subnet of its network, has its mask length, and suits a host.
    fn is_usable(&self, held: &HeldAddress) -> bool {
        if matches!(held.owner, AddressOwner::Node(_))
            && MESH_NODE_ADDRESSES.iter().any(|block| block.contains(&held.address))
        {
            return true;
        }
        let state = self.tables.networks().get(&held.network).and_then(|network| network.state.as_ref());
        let mut subnets = state.into_iter().flat_map(|state| &state.subnets);
        let fits = |subnet: &&Subnet| subnet.net.trunc() == held.address.trunc();
        subnets.find(fits).is_some_and(|subnet| Hosts::of_net(&subnet.net).contains(held.address.addr()))
    }

    /// Compares the index of addresses with their owners.
    fn check_addresses(&mut self, owners: &Owners) {
        for (network, address, owner) in self.tables.addresses().iter() {
            if owners.get(&(network.clone(), *address)) != Some(owner) {
                self.errors.push(AllocationError::LeakedAddress {
                    network: network.clone(),
                    address: *address,
                    owner: owner.clone(),
                });
            }
        }

        for ((network, address), owner) in owners {
            if self.tables.addresses().owner(network, *address).is_none() {
                self.errors.push(AllocationError::UntrackedAddress {
                    network: network.clone(),
                    address: *address,
                    owner: owner.clone(),
                });
            }
        }
    }

    fn check_vnis(&mut self) {
        let mut seen: BTreeMap<u32, &NetworkId> = BTreeMap::new();
        for network in self.tables.networks().iter() {
            let Some(vni) = network.vni() else { continue };
            let network = &network.id;
            if !(1..=MAX_VNI).contains(&vni) {
                self.errors.push(AllocationError::InvalidVni { vni, network: network.clone() });
            }
            if let Some(other) = seen.insert(vni, network) {
                self.errors.push(AllocationError::SharedVni {
                    vni,
                    network: network.clone(),
                    other: other.clone(),
                });
            }
        }

        let leaked = self
            .tables
            .networks()
            .vnis_in_use()
            .filter(|(vni, network)| seen.get(*vni).copied() != Some(*network));
        self.errors.extend(
            leaked.map(|(vni, network)| AllocationError::LeakedVni { vni: *vni, network: network.clone() }),
        );
    }

    fn check_subnets(&mut self) {
        let mut all: Vec<IpNet> =
            self.tables.networks().iter().flat_map(|network| subnets::of(network)).collect();
        // Of two subnets that overlap, one contains the other; so it does when others lie between them in order.
        all.sort_unstable_by_key(|net| (net.network(), net.prefix_len()));
        for pair in all.windows(2) {
            if pair[0].contains(&pair[1]) {
                self.errors.push(AllocationError::OverlappingSubnets { one: pair[0], other: pair[1] });
            }
        }
    }

    fn check_cursors(&mut self) {
        for (network, ..) in self.tables.cursors().last_addresses() {
            if self.tables.networks().get(network).is_none() {
                self.errors.push(AllocationError::LeakedCursor(network.into()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::model::TaskState;

    use super::*;
    use crate::fixtures as make;
    use crate::state::object::Object;

    /// Puts the objects in without any check.
    fn tables(objects: Vec<Object>) -> Tables {
        let mut tables = Tables::default();
        objects.into_iter().for_each(|object| tables.insert(object, None));
        tables
    }

    fn holder(task: &str, address: &str) -> Object {
        make::attached(make::task(task, "web", 1), "net", address).into()
    }

    fn sound() -> Vec<Object> {
        let mut web = make::service("web", &["net"]);
        web.endpoint.virtual_ips = vec![make::vip("net", "10.0.9.2/24")];
        vec![make::allocated("net", "10.0.9.0/24", 4097).into(), web.into(), holder("a", "10.0.9.3/24")]
    }

    fn errors(more: Vec<Object>) -> Vec<String> {
        let all = sound().into_iter().chain(more).collect();
        allocation_errors(&tables(all)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn sound_tables_have_no_allocation_errors() {
        let ended = make::in_state(make::task("old", "web", 1), TaskState::Failed);
        let ended = make::attached(ended, "net", "10.0.9.3/24");
        assert_eq!(errors(vec![ended.into()]), [""; 0]);
    }

    #[test]
    fn an_address_in_use_twice_or_outside_is_found() {
        let twice = errors(vec![holder("b", "10.0.9.3/24")]);
        assert_eq!(twice[0], "address 10.0.9.3 of network net is held by task a and by task b");
        for foreign in ["10.0.8.3/24", "10.0.9.4/16", "10.0.9.255/24", "10.0.9.0/24"] {
            let found = errors(vec![holder("b", foreign)]);
            assert_eq!(found, [format!("task b holds {foreign}, which is no address of network net")]);
        }
        assert!(errors(vec![holder("b", "10.0.9.2/24")])[0].contains("held by service web and by task b"));
        assert!(errors(vec![holder("b", "10.0.9.1/24")])[0].contains("held by the gateway and by task b"));
    }

    #[test]
    fn networks_with_the_same_vni_or_subnet_are_found() {
        let vni = errors(vec![make::allocated("other", "10.0.8.0/24", 4097).into()]);
        assert_eq!(vni[0], "network other has the VXLAN network identifier 4097, which net has too");
        let subnet = errors(vec![make::allocated("other", "10.0.0.0/16", 4098).into()]);
        assert!(subnet.contains(&"subnets 10.0.0.0/16 and 10.0.9.0/24 overlap".to_owned()), "{subnet:?}");
        let vni = errors(vec![make::allocated("other", "10.0.8.0/24", 1 << 24).into()]);
        assert!(vni[0].contains("16777216, which is not valid"), "{vni:?}");
    }

    #[test]
    fn leaked_and_untracked_addresses_are_found() {
        let mut leaky = tables(sound());
        // As if the index had not followed the task's end.
        let (net, address) = ("net".into(), "10.0.9.3".parse().unwrap());
        leaky.insert(make::task("a", "web", 1).into(), None);
        assert_eq!(
            allocation_errors(&leaky),
            [AllocationError::LeakedAddress { network: net, address, owner: AddressOwner::Task("a".into()) }]
        );
        let mut forgetful = tables(sound());
        let object = Object::from(make::attached(make::task("a", "web", 1), "net", "10.0.9.3/24"));
        forgetful.begin_update(&object);
        assert!(matches!(allocation_errors(&forgetful)[..], [AllocationError::UntrackedAddress { .. }]));
        let mut leaky = tables(sound());
        leaky.cursors_mut().set_address(
            &"gone".into(),
            "10.9.0.0/24".parse().unwrap(),
            "10.9.0.2".parse().unwrap(),
        );
        assert_eq!(
            allocation_errors(&leaky),
            [AllocationError::LeakedCursor(ObjectId::Network("gone".into()))]
        );
    }
}
