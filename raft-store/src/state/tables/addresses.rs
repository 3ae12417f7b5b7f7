//! The addresses in use on each network, as the objects hold them.

use std::net::IpAddr;

use imbl::OrdMap;
use proto::model::NetworkId;

use super::held_address::HeldAddress;
use crate::state::violation::AddressOwner;

#[derive(Clone, Default)]
pub struct Addresses(OrdMap<NetworkId, OrdMap<IpAddr, AddressOwner>>);

impl Addresses {
    pub fn owner(&self, network: &NetworkId, address: IpAddr) -> Option<&AddressOwner> {
        self.0.get(network)?.get(&address)
    }

    /// All addresses in use, in order, including gateways and reserved ones.
    pub fn on_network(&self, network: &NetworkId) -> impl Iterator<Item = (&IpAddr, &AddressOwner)> {
        self.0.get(network).into_iter().flatten()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NetworkId, &IpAddr, &AddressOwner)> {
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
