//! Networks, with the names, VXLAN network identifiers and subnets that they occupy.
//!
//! Objects of several kinds hold addresses on a network, so those are left to `addresses`.

use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::IpNet;
use proto::model::{Network, NetworkId, Text};

use super::subnets;
use super::subnets::Subnets;
use super::table::Table;

#[derive(Clone, Default)]
#[cfg_attr(test, derive(PartialEq))]
pub struct Networks {
    table: Table<Network>,
    by_name: OrdMap<Text, NetworkId>,
    ingress: Option<NetworkId>,
    by_vni: OrdMap<u32, NetworkId>,
    subnets: Subnets,
    /// The number of networks that have a network policy.
    policy_count: usize,
}

impl Deref for Networks {
    type Target = Table<Network>;

    fn deref(&self) -> &Self::Target {
        &self.table
    }
}

impl Networks {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.get(self.by_name.get(name)?)
    }

    pub fn ingress(&self) -> Option<&Arc<Network>> {
        self.get(self.ingress.as_ref()?)
    }

    /// Networks that were made with the settings of the one of this name.
    pub fn configured_from<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Network>> {
        self.iter().filter(move |network| network.spec.config_from_swarm() == Some(name))
    }

    pub fn vni_owner(&self, vni: u32) -> Option<&NetworkId> {
        self.by_vni.get(&vni)
    }

    /// A subnet of some network that overlaps `subnet`.
    pub fn overlapping_subnet(&self, subnet: &IpNet) -> Option<(&IpNet, &NetworkId)> {
        self.subnets.overlapping(&subnet.trunc()).map(|(net, network)| (net, network))
    }

    /// The subnets of all networks, in order. They do not overlap.
    pub fn subnets_in_use(&self) -> impl Iterator<Item = (&IpNet, &NetworkId)> {
        self.subnets.iter()
    }

    pub(crate) fn subnets(&self) -> &Subnets {
        &self.subnets
    }

    pub(crate) fn vnis_in_use(&self) -> impl Iterator<Item = (&u32, &NetworkId)> {
        self.by_vni.iter()
    }

    pub(super) fn has_any_policy(&self) -> bool {
        self.policy_count > 0
    }

    pub(super) fn insert(&mut self, network: Arc<Network>) {
        self.add_to_indexes(&network);
        self.table.insert(network);
    }

    pub(super) fn remove(&mut self, id: &NetworkId) -> Option<Arc<Network>> {
        let network = self.table.remove(id)?;
        self.remove_from_indexes(&network);
        Some(network)
    }

    fn add_to_indexes(&mut self, network: &Network) {
        self.by_name.insert(network.name().into(), network.id.clone());
        self.policy_count += usize::from(network.spec.has_policy());
        if network.spec.ingress {
            self.ingress = Some(network.id.clone());
        }
        if let Some(vni) = network.vni() {
            self.by_vni.insert(vni, network.id.clone());
        }
        for subnet in subnets::of(network) {
            self.subnets.insert(subnet, &network.id);
        }
    }

    fn remove_from_indexes(&mut self, network: &Network) {
        self.ingress.take_if(|id| *id == network.id);
        self.policy_count -= usize::from(network.spec.has_policy());
        if self.by_name.get(network.name()) == Some(&network.id) {
            self.by_name.remove(network.name());
        }
        if let Some(vni) = network.vni()
            && self.by_vni.get(&vni) == Some(&network.id)
        {
            self.by_vni.remove(&vni);
        }
        for subnet in subnets::of(network) {
            self.subnets.remove(&subnet, &network.id);
        }
    }
}
