//! The addresses and VXLAN network identifiers that were allocated last. The allocators continue from them.
//!
//! So an allocator uses its whole range in turn, and a released address is used again as late as possible. The cursors
//! cannot be derived from the objects, since the last holder may be gone; so they are part of snapshots.

use std::net::IpAddr;

use imbl::OrdMap;
use ipnet::IpNet;
use proto::model::{MAX_VNI, NetworkId};

use super::held_address::HeldAddress;

#[derive(Clone, Default)]
pub struct Cursors {
    vni: u32,
    /// The last address of each subnet, by network.
    addresses: OrdMap<NetworkId, OrdMap<IpNet, IpAddr>>,
}

impl Cursors {
    /// The identifier that was allocated last, in use or not; zero at first. Users' choices do not count.
    pub fn last_vni(&self) -> u32 {
        self.vni
    }

    pub(crate) fn set_vni(&mut self, vni: u32) {
        self.vni = vni;
    }

    /// Advances the cursor to a newly allocated identifier. If one change set allocates several, the last one in the
    /// round counts, in whatever order the objects come.
    pub(super) fn advance_vni(&mut self, allocated: u32) {
        if allocated.wrapping_sub(self.vni) & MAX_VNI <= MAX_VNI / 2 {
            self.vni = allocated;
        }
    }

    /// The address that was allocated last in the subnet, in use or not. Users' choices do not count.
    pub fn last_address(&self, network: &NetworkId, subnet: &IpNet) -> Option<IpAddr> {
        self.addresses.get(network)?.get(&subnet.trunc()).copied()
    }

    pub(crate) fn set_address(&mut self, network: &NetworkId, subnet: IpNet, address: IpAddr) {
        let mut of_network = self.addresses.get(network).cloned().unwrap_or_default();
        of_network.insert(subnet, address);
        self.addresses.insert(network.clone(), of_network);
    }

    /// Advances the cursor to an address that an object has newly received.
    pub(super) fn advance_address(&mut self, held: &HeldAddress) {
        if held.is_allocated {
            self.set_address(&held.network, held.address.trunc(), held.address.addr());
        }
    }

    pub(crate) fn last_addresses(&self) -> impl Iterator<Item = (&NetworkId, &IpNet, &IpAddr)> {
        self.addresses.iter().flat_map(|(network, of_network)| {
            of_network.iter().map(move |(subnet, address)| (network, subnet, address))
        })
    }

    pub(crate) fn remove_network(&mut self, network: &NetworkId) {
        self.addresses.remove(network);
    }
}
