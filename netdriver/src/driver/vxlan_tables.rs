//! The forwarding and neighbour entries of a network's VXLAN device, and how a change of the network's peers changes
//! them.
//!
//! Pure. An update costs as much as there are changed peers, however many others the network has. `plan` arrives at the
//! same changes by comparing whole tables.
//!
//! Invariant: while the kernel has accepted every change, its tables are those of `overlay::wanted`. If two peers claim
//! the same address, only the whole set of peers decides which one gets it; then there are no such tables.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ethernet::Mac;
use imbl::ordmap::DiffItem;

use super::overlay::{is_of_other_family, is_remote, resolved_addresses};
use crate::desired::{Overlay, Peer, Peers};
use crate::key::PeerKey;
use crate::plan::LinkChange;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VxlanTables {
    own_vtep: IpAddr,
    peers: Peers,
    fdb: BTreeMap<Mac, IpAddr>,
    neighbours: BTreeMap<IpAddr, Mac>,
    /// The number of peers behind each remote VTEP; `None` without multicast.
    flood_list: Option<BTreeMap<IpAddr, usize>>,
    /// The number of remote peers whose packets may arrive from each address.
    senders: BTreeMap<IpAddr, usize>,
    /// Peers that cannot be reached, with their VTEPs.
    unreachable: BTreeMap<PeerKey, IpAddr>,
}

/// The entries that an update has touched, with their values before it.
#[derive(Default)]
struct PreviousEntries {
    fdb: BTreeMap<Mac, Option<IpAddr>>,
    neighbours: BTreeMap<IpAddr, Option<Mac>>,
    flood_list: BTreeMap<IpAddr, bool>,
}

impl VxlanTables {
    /// The tables for all peers of the overlay; `None` if two of them claim the same address.
    pub fn new(overlay: &Overlay) -> Option<Self> {
        let mut tables = Self {
            own_vtep: overlay.vtep(),
            peers: Peers::new(),
            fdb: BTreeMap::new(),
            neighbours: BTreeMap::new(),
            flood_list: overlay.multicast.then(BTreeMap::new),
            senders: BTreeMap::new(),
            unreachable: BTreeMap::new(),
        };
        tables.update(overlay)?;
        Some(tables)
    }

    /// Follows the overlay's peers, and returns the changes in the order of `plan`. After `None` the tables are
    /// unusable.
    pub fn update(&mut self, overlay: &Overlay) -> Option<Vec<LinkChange>> {
        if self.own_vtep != overlay.vtep() || self.flood_list.is_some() != overlay.multicast {
            return None;
        }
        let before = std::mem::replace(&mut self.peers, overlay.peers.clone());
        let mut touched = PreviousEntries::default();
        // All old peers are removed first, since a new one may have taken over an address.
        let mut added = Vec::new();
        for difference in before.diff(&overlay.peers) {
            let (old, new) = match difference {
                DiffItem::Add(key, peer) => (None, Some((key, peer))),
                DiffItem::Remove(key, peer) => (Some((key, peer)), None),
                DiffItem::Update { old, new } => (Some(old), Some(new)),
            };
            if let Some((key, peer)) = old {
                self.unreachable.remove(key);
                self.remove(peer, &mut touched);
            }
            added.extend(new);
        }
        for (key, peer) in added {
            if is_of_other_family(overlay.local, peer) {
                self.unreachable.insert(key.clone(), peer.vtep);
            }
            self.add(peer, &mut touched)?;
        }
        Some(self.changes(&touched))
    }

    /// Peers that cannot be reached, with their VTEPs.
    pub fn unreachable_peers(&self) -> impl Iterator<Item = (&PeerKey, IpAddr)> {
        self.unreachable.iter().map(|(key, vtep)| (key, *vtep))
    }

    pub fn senders(&self) -> BTreeSet<IpAddr> {
        self.senders.keys().copied().collect()
    }

    fn remove(&mut self, peer: &Peer, touched: &mut PreviousEntries) {
        if !is_remote(self.own_vtep, peer) {
            return;
        }
        self.count_peer(peer, -1, touched);
        let before = self.fdb.remove(&peer.mac);
        touched.fdb.entry(peer.mac).or_insert(before);
        for address in resolved_addresses(peer) {
            let before = self.neighbours.remove(&address);
            touched.neighbours.entry(address).or_insert(before);
        }
    }

    /// `None` if another peer has the MAC address or an IP address.
    fn add(&mut self, peer: &Peer, touched: &mut PreviousEntries) -> Option<()> {
        if !is_remote(self.own_vtep, peer) {
            return Some(());
        }
        self.count_peer(peer, 1, touched);
        touched.fdb.entry(peer.mac).or_insert(None);
        let mut is_unique = self.fdb.insert(peer.mac, peer.vtep).is_none();
        for address in resolved_addresses(peer) {
            touched.neighbours.entry(address).or_insert(None);
            is_unique &= self.neighbours.insert(address, peer.mac).is_none();
        }
        is_unique.then_some(())
    }

    fn count_peer(&mut self, peer: &Peer, difference: isize, touched: &mut PreviousEntries) {
        for sender in peer.senders() {
            count(&mut self.senders, sender, difference);
        }
        if let Some(flood_list) = &mut self.flood_list {
            touched.flood_list.entry(peer.vtep).or_insert_with(|| flood_list.contains_key(&peer.vtep));
            count(flood_list, peer.vtep, difference);
        }
    }

    fn changes(&self, touched: &PreviousEntries) -> Vec<LinkChange> {
        let mut changes = Vec::new();
        for (address, before) in &touched.neighbours {
            if before.is_some() && !self.neighbours.contains_key(address) {
                changes.push(LinkChange::DeleteNeighbour(*address));
            }
        }
        for (mac, before) in &touched.fdb {
            if let (Some(vtep), false) = (before, self.fdb.contains_key(mac)) {
                changes.push(LinkChange::DeleteVxlanFdb(*mac, *vtep));
            }
        }
        for (mac, before) in &touched.fdb {
            if let Some(vtep) = self.fdb.get(mac).filter(|vtep| Some(**vtep) != *before) {
                changes.push(LinkChange::SetVxlanFdb(*mac, *vtep));
            }
        }
        for (address, before) in &touched.neighbours {
            if let Some(mac) = self.neighbours.get(address).filter(|mac| Some(**mac) != *before) {
                changes.push(LinkChange::SetNeighbour(*address, *mac));
            }
        }
        let floods = |vtep| self.flood_list.as_ref().is_some_and(|list| list.contains_key(vtep));
        let stopped = touched.flood_list.iter().filter(|(vtep, before)| **before && !floods(*vtep));
        changes.extend(stopped.map(|(vtep, _)| LinkChange::StopFlooding(*vtep)));
        let started = touched.flood_list.iter().filter(|(vtep, before)| !**before && floods(*vtep));
        changes.extend(started.map(|(vtep, _)| LinkChange::StartFlooding(*vtep)));
        changes
    }
}

/// Changes the number of peers at an address. An address without any has no entry.
fn count(peers: &mut BTreeMap<IpAddr, usize>, address: IpAddr, difference: isize) {
    let before = peers.remove(&address).unwrap_or_default();
    if let count @ 1.. = before.saturating_add_signed(difference) {
        peers.insert(address, count);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::driver::overlay;
    use crate::kernel::state::{Link, NetnsState};
    use crate::key::Netns;
    use crate::name;
    use crate::plan::{Change, plan};
    use ethernet::mac_for;

    fn overlay_of(peers: &BTreeMap<u8, (u8, u8, bool)>) -> Overlay {
        let peer = |(host, vtep, v6): &(u8, u8, bool)| {
            let v4 = IpAddr::from([10, 0, 9, *host]);
            let other = v6.then(|| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, u16::from(*host)]));
            let vtep = match vtep {
                0 => IpAddr::from([0xfd77, 0, 0, 0, 0, 0, 0, 1]),
                host => [192, 0, 2, *host].into(),
            };
            let addresses = std::iter::once(v4).chain(other).collect();
            let sources = Vec::from_iter(v6.then(|| IpAddr::from([10, 1, 0, *host % 2])));
            Arc::new(Peer { mac: mac_for(v4), addresses, vtep, sources })
        };
        Overlay {
            vni: 9,
            port: 4789,
            local: [192, 0, 2, 1].into(),
            advertised: None,
            subnets: Vec::new(),
            mtu: None,
            internal: false,
            encryption: None,
            peers: peers.iter().map(|(key, of)| (PeerKey::new(format!("t{key}")), peer(of))).collect(),
            services: Default::default(),
            ingress: false,
            multicast: true,
            floating_addresses: false,
            policy: None,
        }
    }

    fn device(overlay: &Overlay) -> Link {
        overlay::wanted(overlay, 1450, true).links.remove(name::VXLAN).unwrap()
    }

    /// The changes that the comparison of whole tables gives.
    fn planned(found: &Link, overlay: &Overlay) -> Vec<LinkChange> {
        let netns = Netns::Network("n".into());
        let one = |link: Link| {
            let links = [(name::VXLAN.to_owned(), link)].into();
            [(netns.clone(), NetnsState { links, ..NetnsState::default() })].into()
        };
        let actions = plan(&one(device(overlay)), &one(found.clone()));
        let change = |action: crate::plan::Action| match action.change {
            Change::Link { change, .. } => change,
            other => panic!("{other:?}"),
        };
        actions.into_iter().map(change).collect()
    }

    fn peers() -> impl Strategy<Value = BTreeMap<u8, (u8, u8, bool)>> {
        prop::collection::btree_map(0..8u8, (2..12u8, 0..4u8, any::<bool>()), 0..8)
    }

    proptest! {
        /// An update makes the same changes as a comparison of whole tables, in the same order.
        #[test]
        fn an_update_equals_a_comparison_of_whole_tables(history in prop::collection::vec(peers(), 1..8)) {
            let mut tables: Option<VxlanTables> = None;
            let mut found = Link { ..device(&overlay_of(&BTreeMap::new())) };
            for peers in &history {
                let overlay = overlay_of(peers);
                if let Some(changes) = tables.as_mut().and_then(|tables| tables.update(&overlay)) {
                    prop_assert_eq!(changes, planned(&found, &overlay));
                    let unreachable: Vec<_> = tables.iter().flat_map(VxlanTables::unreachable_peers).map(|(key, _)| key.clone()).collect();
                    let wanted: Vec<_> = overlay::unreachable_peers(&overlay).map(|(key, _)| key.clone()).collect();
                    prop_assert_eq!(unreachable, wanted);
                    prop_assert_eq!(tables.as_ref().unwrap().senders(), overlay::senders(&overlay));
                } else {
                    tables = VxlanTables::new(&overlay);
                }
                found = device(&overlay);
            }
        }

        /// While no two peers claim the same address, updates suffice.
        #[test]
        fn updates_suffice_without_address_conflicts(history in prop::collection::vec(peers(), 1..8)) {
            let unique = |peers: &BTreeMap<u8, (u8, u8, bool)>| {
                let numbered = peers.iter().map(|(key, (_, vtep, v6))| (*key, (key + 2, *vtep, *v6)));
                overlay_of(&numbered.collect())
            };
            let mut tables = VxlanTables::new(&unique(&history[0])).unwrap();
            for peers in &history {
                prop_assert!(tables.update(&unique(peers)).is_some());
                prop_assert_eq!(&tables, &VxlanTables::new(&unique(peers)).unwrap());
            }
        }
    }
}
