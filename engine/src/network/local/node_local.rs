//! Puts tasks and users' containers on the swarm's networks whose driver is bridge, macvlan, ipvlan or a plugin. See `docs/guides/local-networks.md`.
//!
//! The managers give the addresses. The node has an *instance* of such a network, which is a local network without a name of its own,
//! exactly while it has a member.
//!
//! Invariant: a member is stored before the kernel or a plugin has anything of it.

mod instance;
mod tasks;

use std::collections::BTreeMap;

use ethernet::interface_mac;
use ipnet::IpNet;
use netdriver::SandboxKey;
use proto::{model, with_causes};
use serde::{Deserialize, Serialize};

use super::container::{EndpointConfig, Lease, Leases};
use super::network::{Network, NetworkSpec, id_from};
use super::state::{Entry, Instance, NodeLocalMember, State};
use super::{Error, LocalNetworks, Scope, Shared, options, readable, spec_rules, subnets};
use crate::Owner;
use crate::network_config::LocalDriver;

#[derive(Serialize, Deserialize)]
struct Record {
    sandbox: String,
    network: Network,
    lease: Lease,
}

impl LocalNetworks {
    pub async fn scope_of(&self, driver: &str) -> Result<Scope, Error> {
        if options::is_plugin(driver) { self.shared.plugins.scope(driver).await } else { Ok(Scope::Local) }
    }

    /// Checks a new network of the swarm as far as this node can: its config-only network, and the options of its driver.
    pub fn check_for_swarm(&self, spec: NetworkSpec) -> Result<(), Error> {
        let spec = spec_rules::complete(spec, &self.shared.state.lock())?;
        instance::entry(String::new(), spec).map(drop)
    }

    /// Tells a plugin whose scope is global about a new network of the swarm that has its subnets.
    pub async fn allocate(&self, network: &model::Network) -> Result<(), Error> {
        let entry = instance::of(network, &self.shared.state.lock())?;
        self.shared.plugins.allocate_network(&entry.network).await
    }

    /// Call this when a network of the swarm is removed. Does nothing unless it has a plugin whose scope is global.
    pub async fn free(&self, network: &model::Network) {
        let driver = &network.spec.driver.name;
        if network.spec.is_node_local() && matches!(self.scope_of(driver).await, Ok(Scope::Global)) {
            self.shared.plugins.free_network(driver, network.id.as_str()).await;
        }
    }
}

impl Shared {
    pub(super) fn load_members(&self, state: &mut State) -> Result<(), Error> {
        for (_, record) in self.member_records.load::<Record>()? {
            let Some(Record { sandbox, network, lease }) = readable(record.map_err(Error::from)) else {
                continue;
            };
            if let Some(entry) = readable(Entry::new(network)) {
                insert(state, &entry, &sandbox, NodeLocalMember { lease, is_stray: true });
            }
        }
        Ok(())
    }

    /// Keeps the members that a running container of a user has.
    pub(super) fn adopt_members(&self, container: &str, leases: &Leases) {
        for overlay in leases.networks.values().filter_map(Lease::joined_overlay) {
            self.adopt_member(container, overlay.network.id.as_str());
        }
    }

    /// Returns the instance and the lease, if the sandbox is a member.
    fn adopt_member(&self, sandbox: &str, network: &str) -> Option<(Entry, Lease)> {
        let mut state = self.state.lock();
        let instance = state.instances.get_mut(network)?;
        let member = instance.members.get_mut(sandbox)?;
        member.is_stray = false;
        Some((instance.entry.clone(), member.lease.clone()))
    }

    /// Makes the sandbox a member with these addresses. After an error nothing is left of it.
    pub(super) async fn join_instance(
        &self,
        sandbox: &str,
        network: &model::Network,
        config: &EndpointConfig,
        addresses: Vec<IpNet>,
    ) -> Result<Lease, Error> {
        let id = network.id.as_str();
        let _turn = self.turns.lock(id).await;
        // The device of an earlier attempt may be gone.
        self.remove_member(sandbox, id).await;
        let mac = interface_mac(addresses.iter().map(IpNet::addr));
        let lease = Lease { endpoint_id: id_from(rand::random()), mac, addresses, ..Lease::default() };
        let added = self.add_member(sandbox, network, config, lease).await;
        if added.is_err() {
            self.remove_member(sandbox, id).await;
        }
        added
    }

    /// Call this when the sandbox no longer has the interface. Does nothing unless it is a member.
    pub(super) async fn leave_instance(&self, sandbox: &str, network: &str) {
        let _turn = self.turns.lock(network).await;
        self.remove_member(sandbox, network).await;
    }

    pub(super) async fn remove_stray_members(&self, owner: Owner) {
        self.remove_members(|sandbox, member| owner.has(sandbox) && member.is_stray).await;
    }

    async fn remove_members(&self, is_unwanted: impl Fn(&str, &NodeLocalMember) -> bool) {
        let unwanted = |instance: &Instance| {
            let members = instance.members.iter().filter(|(sandbox, member)| is_unwanted(sandbox, member));
            Vec::from_iter(members.map(|(sandbox, _)| sandbox.clone()))
        };
        let networks = Vec::from_iter(
            self.state
                .lock()
                .instances
                .iter()
                .filter(|(_, it)| !unwanted(it).is_empty())
                .map(|(id, _)| id.clone()),
        );
        for network in networks {
            let _turn = self.turns.lock(&network).await;
            // A stray may have joined again meanwhile.
            let sandboxes = self.state.lock().instances.get(&network).map(unwanted).unwrap_or_default();
            for sandbox in sandboxes {
                self.remove_member(&sandbox, &network).await;
            }
        }
    }

    /// A bridge takes its subnets away from whatever else the node reaches there.
    async fn check_bridge_subnets(&self, network: &model::Network) -> Result<(), Error> {
        let mut taken = Vec::from_iter(self.kernel.kernel().routes().await);
        let kept = self.state.lock().kept();
        let bridges = kept.iter().filter(|other| matches!(other.driver, LocalDriver::Bridge { .. }));
        taken.extend(bridges.flat_map(|bridge| &bridge.subnets).map(|subnet| subnet.net));

        for subnet in network.state.iter().flat_map(|state| &state.subnets) {
            if let Some(other) = taken.iter().find(|other| subnets::overlap(other, &subnet.net)) {
                return Err(Error::Forbidden(format!(
                    "its subnet {} overlaps {other}, which the node already uses: create the network with another subnet",
                    subnet.net
                )));
            }
        }
        Ok(())
    }

    /// The caller has the turn of the network, and removes the member after an error.
    async fn add_member(
        &self,
        sandbox: &str,
        network: &model::Network,
        config: &EndpointConfig,
        mut lease: Lease,
    ) -> Result<Lease, Error> {
        if network.spec.is_bridge() && !self.state.lock().instances.contains_key(network.id.as_str()) {
            self.check_bridge_subnets(network).await?;
        }
        let (entry, is_first) = {
            let mut state = self.state.lock();
            let present = state.instances.get(network.id.as_str()).map(|instance| instance.entry.clone());
            let is_first = present.is_none();
            let entry = present.map_or_else(|| instance::of(network, &state), Ok)?;
            // From now on, the config-only network cannot be removed.
            insert(&mut state, &entry, sandbox, NodeLocalMember { lease: lease.clone(), is_stray: false });
            (entry, is_first)
        };
        if !entry.settings.is_plugin() {
            let gateway = |address: &IpNet| entry.network.pool_of(address.addr())?.gateway;
            lease.gateways = lease.addresses.iter().filter_map(gateway).collect();
        }
        self.store_member(sandbox, &entry, &lease).await?;
        if is_first {
            let _turn = self.network_turn.lock().await;
            let kept = self.state.lock().kept();
            self.kernel.keep(kept).await?;
        }
        if entry.settings.is_plugin() {
            if is_first {
                self.plugins.create_network(&entry.network).await?;
            }
            let path = self.kernel.sandbox_path(&SandboxKey::new(sandbox));
            self.plugins.join(&entry.network, config, &path, &mut lease).await?;
            self.store_member(sandbox, &entry, &lease).await?;
        }
        Ok(lease)
    }

    async fn store_member(&self, sandbox: &str, entry: &Entry, lease: &Lease) -> Result<(), Error> {
        insert(
            &mut self.state.lock(),
            entry,
            sandbox,
            NodeLocalMember { lease: lease.clone(), is_stray: false },
        );
        let network = Network::clone(&entry.network);
        let record = Record { sandbox: sandbox.to_owned(), network, lease: lease.clone() };
        Ok(self.member_records.save(&record_key(sandbox, &entry.network.id), &record).await?)
    }

    /// The caller has the turn of the network. The instance goes with its last member.
    async fn remove_member(&self, sandbox: &str, network: &str) {
        let Some((entry, member, is_last)) = take(&mut self.state.lock(), sandbox, network) else { return };
        // A crash may have come between the plugin's answer and the record of its device.
        if entry.settings.is_plugin() && (member.lease.device.is_some() || member.is_stray) {
            self.plugins.leave(&entry.network, &member.lease).await;
        }
        if is_last {
            if entry.settings.is_plugin() {
                self.plugins.delete_network(&entry.network).await;
            }
            let _turn = self.network_turn.lock().await;
            self.keep_networks().await;
        }
        if let Err(error) = self.member_records.remove(&record_key(sandbox, network)).await {
            tracing::warn!(sandbox, error = with_causes(&error), "the next start removes an endpoint again");
        }
    }
}

fn insert(state: &mut State, entry: &Entry, sandbox: &str, member: NodeLocalMember) {
    let new = || Instance { entry: entry.clone(), members: BTreeMap::new() };
    let instance = state.instances.entry(entry.network.id.clone()).or_insert_with(new);
    instance.members.insert(sandbox.to_owned(), member);
}

/// Returns the instance, the member and whether it was the last one.
fn take(state: &mut State, sandbox: &str, network: &str) -> Option<(Entry, NodeLocalMember, bool)> {
    let instance = state.instances.get_mut(network)?;
    let member = instance.members.remove(sandbox)?;
    let (entry, is_last) = (instance.entry.clone(), instance.members.is_empty());
    if is_last {
        state.instances.remove(network);
    }
    Some((entry, member, is_last))
}

/// The ids come from the managers, so no character of them may lead out of the directory.
fn record_key(sandbox: &str, network: &str) -> String {
    format!("{sandbox}-{network}").replace(['/', '.'], "_")
}
