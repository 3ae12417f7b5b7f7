//! The addresses in use on each network, as the objects hold them.

use std::net::IpAddr;

use imbl::OrdMap;
use ipnet::IpNet;
use proto::model::NetworkId;

use crate::state::violation::AddressOwner;

/// An address that an object holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeldAddress {
    pub(super) network: NetworkId,
    /// The address and the mask length of its subnet.
    pub(super) address: IpNet,
    pub(super) owner: AddressOwner,
    /// The allocator chose it, not a user.
    pub(super) is_allocated: bool,
}

#[derive(Clone, Default)]
pub(super) struct Addresses(OrdMap<NetworkId, OrdMap<IpAddr, AddressOwner>>);

impl Addresses {
    pub(super) fn owner(&self, network: &NetworkId, address: &IpAddr) -> Option<&AddressOwner> {
        self.0.get(network)?.get(address)
    }

    pub(super) fn on_network(&self, network: &NetworkId) -> impl Iterator<Item = (&IpAddr, &AddressOwner)> {
        self.0.get(network).into_iter().flatten()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&NetworkId, &IpAddr, &AddressOwner)> {
        self.0.iter().flat_map(|(network, owners)| owners.iter().map(move |(a, owner)| (network, a, owner)))
    }

    pub(super) fn insert(&mut self, held: &HeldAddress) {
        let address = held.address.addr();
        match self.0.get_mut(&held.network) {
            Some(owners) => {
                owners.insert(address, held.owner.clone());
            }
            None => {
                self.0.insert(held.network.clone(), OrdMap::unit(address, held.owner.clone()));
            }
        }
    }

    pub(super) fn remove(&mut self, held: &HeldAddress) {
        let Some(owners) = self.0.get_mut(&held.network) else { return };
        let address = held.address.addr();
        // Another object may have taken it in the same change set.
        if owners.get(&address) == Some(&held.owner) {
            owners.remove(&address);
        }
        if owners.is_empty() {
            self.0.remove(&held.network);
        }
    }
}
