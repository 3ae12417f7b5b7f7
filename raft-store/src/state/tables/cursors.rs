//! The addresses and VXLAN network identifiers that were allocated last. The allocators continue from them.
//!
//! So an allocator uses its whole range in turn, and a released address is used again as late as possible. The cursors
//! cannot be derived from the objects, since the last holder may be gone; so they are part of snapshots.

use std::net::IpAddr;

use imbl::OrdMap;
use ipnet::IpNet;
use proto::model::{MAX_VNI, NetworkId};

use super::addresses::HeldAddress;

#[derive(Clone, Default)]
pub(crate) struct Cursors {
    vni: u32,
    /// The last address of each subnet, by network.
    addresses: OrdMap<NetworkId, OrdMap<IpNet, IpAddr>>,
}

impl Cursors {
    pub(super) fn vni(&self) -> u32 {
        self.vni
    }

    pub(super) fn set_vni(&mut self, vni: u32) {
        self.vni = vni;
    }

    /// Advances the cursor to a newly allocated identifier. If one change set allocates several, the last one in the
    /// round counts, in whatever order the objects come.
    pub(super) fn advance_vni(&mut self, allocated: u32) {
        if allocated.wrapping_sub(self.vni) & MAX_VNI <= MAX_VNI / 2 {
            self.vni = allocated;
        }
    }

    pub(super) fn address(&self, network: &NetworkId, subnet: &IpNet) -> Option<IpAddr> {
        self.addresses.get(network)?.get(subnet).copied()
    }

    pub(super) fn set_address(&mut self, network: &NetworkId, subnet: IpNet, address: IpAddr) {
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

    pub(super) fn addresses(&self) -> impl Iterator<Item = (&NetworkId, &IpNet, &IpAddr)> {
        self.addresses.iter().flat_map(|(network, of_network)| {
            of_network.iter().map(move |(subnet, address)| (network, subnet, address))
        })
    }

    pub(super) fn remove_network(&mut self, network: &NetworkId) {
        self.addresses.remove(network);
    }
}
