//! Creates and removes networks, one at a time.

use std::sync::Arc;
use std::time::SystemTime;

use ipnet::IpNet;
use proto::with_causes;

use super::network::{BRIDGE, Network, NetworkSpec, Pool, id_from};
use super::state::{Entry, State};
use super::{Error, LocalNetworks, Scope, Shared, spec_rules, subnets};
use crate::network_config::LocalDriver;

/// The number of containers that an error names.
const MAX_NAMED: usize = 5;

impl LocalNetworks {
    pub async fn create(&self, spec: NetworkSpec) -> Result<Arc<Network>, Error> {
        self.complete("", |shared, _| async move { shared.create(spec).await }).await
    }

    /// Refused while containers run on the network. Stopped ones can start again once a network of that name exists.
    pub async fn remove(&self, network: &str) -> Result<(), Error> {
        self.complete(network, |shared, network| async move { shared.remove(&network).await }).await
    }
}

impl Shared {
    pub(super) async fn create(&self, spec: NetworkSpec) -> Result<Arc<Network>, Error> {
        let _turn = self.network_turn.lock().await;
        let spec = spec_rules::complete(spec, &self.state.lock())?;
        let mut network = Network { id: id_from(rand::random()), created: SystemTime::now(), spec };
        let is_plugin = {
            let entry = Entry::new(network.clone())?;
            check_device(&self.state.lock(), &entry)?;
            entry.settings.is_plugin()
        };
        if is_plugin && self.plugins.scope(&network.spec.driver).await? == Scope::Global {
            return Err(Error::Forbidden(format!(
                "plugin {} has the scope global, so its networks belong to a swarm: create it on a manager, without --scope local",
                network.spec.driver
            )));
        }
        if network.spec.has_ipam_plugin() && !network.spec.config_only {
            network.spec.pools = self.plugins.request_pools(&network.spec).await?;
        } else if !network.spec.config_only {
            let routes = self.routes().await;
            self.check_swarm_gateway(&network.spec, &routes).await?;
            network.spec.pools = self.choose_pools(&network.spec, routes)?;
        }
        let entry = Entry::new(network)?;
        if is_plugin && let Err(error) = self.plugins.create_network(&entry.network).await {
            self.plugins.release_pools(&entry.network.spec).await;
            return Err(error);
        }
        if let Err(error) = self.install(&entry).await {
            self.uninstall(&entry).await;
            return Err(error);
        }
        self.announce("create", &entry.network, None);
        Ok(entry.network)
    }

    /// A device without a record, which a crash may leave, is removed at the next adoption.
    async fn install(&self, entry: &Entry) -> Result<(), Error> {
        let mut kept = self.state.lock().kept();
        kept.extend(entry.kernel.clone());
        self.kernel.keep(kept).await?;
        self.network_records.save(&entry.network.id, &*entry.network).await?;
        self.state.lock().insert(entry.clone());
        Ok(())
    }

    /// Releases a removed network's devices and pools.
    async fn uninstall(&self, entry: &Entry) {
        self.keep_networks().await;
        if entry.settings.is_plugin() {
            self.plugins.delete_network(&entry.network).await;
        }
        self.plugins.release_pools(&entry.network.spec).await;
    }

    async fn remove(&self, wanted: &str) -> Result<(), Error> {
        let _turn = self.network_turn.lock().await;
        let entry = take_unused(&mut self.state.lock(), wanted)?;
        if let Err(error) = self.network_records.remove(&entry.network.id).await {
            self.state.lock().insert(entry);
            return Err(error.into());
        }
        self.uninstall(&entry).await;
        self.announce("destroy", &entry.network, None);
        Ok(())
    }

    /// Gives the kernel the networks that an earlier process has stored.
    pub(super) async fn restore_networks(&self) {
        let _turn = self.network_turn.lock().await;
        if !self.state.lock().kept().is_empty() {
            self.keep_networks().await;
        }
    }

    pub(super) async fn keep_networks(&self) {
        let kept = self.state.lock().kept();
        if let Err(error) = self.kernel.keep(kept).await {
            tracing::warn!(error = with_causes(&error), "cannot set up the networks of this machine");
        }
    }

    /// Puts the default bridge into the kernel, unless it is there.
    pub(super) async fn use_default_bridge(&self) -> Result<(), Error> {
        if self.state.lock().is_bridge_in_use {
            return Ok(());
        }
        let _turn = self.network_turn.lock().await;
        if self.state.lock().is_bridge_in_use {
            return Ok(());
        }
        let entry = self.place_default_bridge().await?;
        // The record comes first, since the next process takes the device as a sign that its subnet is in use.
        self.network_records.save(BRIDGE, &*entry.network).await?;
        let mut kept = self.state.lock().kept();
        kept.extend(entry.kernel);
        if let Err(error) = self.kernel.keep(kept).await {
            self.keep_networks().await;
            return Err(error.into());
        }
        self.state.lock().is_bridge_in_use = true;
        Ok(())
    }

    /// Gives the default bridge, which is not in use, a subnet that the host does not need: if possible the one that it had.
    pub(super) async fn place_default_bridge(&self) -> Result<Entry, Error> {
        let routes = self.routes().await;
        let mut network = Network::clone(&self.state.lock().find(BRIDGE)?.network);
        network.spec.pools.retain(|pool| !routes.iter().any(|route| subnets::overlap(route, &pool.subnet)));
        network.spec.pools = self.choose_pools(&network.spec, routes)?;
        let entry = Entry::new(network)?;
        self.state.lock().insert(entry.clone());
        Ok(entry)
    }

    /// The bridge by which the swarm's tasks reach the outside would have to move, which breaks their connections.
    async fn check_swarm_gateway(&self, spec: &NetworkSpec, routes: &[IpNet]) -> Result<(), Error> {
        let Some(gateway) = self.kernel.gateway_address().await else { return Ok(()) };
        let other =
            routes.iter().filter(|route| route.contains(&gateway)).max_by_key(|route| route.prefix_len());
        let other = other.copied().unwrap_or_else(|| gateway.into());
        spec.pools.iter().find(|pool| subnets::overlap(&pool.subnet, &other)).map_or(Ok(()), |pool| {
            Err(Error::Overlap { subnet: pool.subnet, other, network: "swarm_gwbridge".to_owned() })
        })
    }

    /// The addresses that the host reaches otherwise, with those of its name servers.
    async fn routes(&self) -> Vec<IpNet> {
        let servers = self.kernel.resolver().node_servers().into_iter().map(IpNet::from);
        self.kernel.kernel().routes().await.into_iter().chain(servers).collect()
    }

    /// The pools of the spec, and one for each family that it has none of, with their gateways.
    fn choose_pools(&self, spec: &NetworkSpec, mut used: Vec<IpNet>) -> Result<Vec<Pool>, Error> {
        for (network, other) in self.state.lock().subnets().filter(|(name, _)| *name != spec.name) {
            if let Some(pool) = spec.pools.iter().find(|pool| subnets::overlap(&pool.subnet, &other)) {
                return Err(Error::Overlap { subnet: pool.subnet, other, network: network.to_owned() });
            }
            used.push(other);
        }
        let mut pools = spec.pools.clone();
        for is_ipv6 in
            spec.families().filter(|is_ipv6| spec.pools.iter().all(|pool| pool.is_ipv6() != *is_ipv6))
        {
            let subnet = match is_ipv6 {
                true => subnets::choose_ipv6(self.seed.derive("unique local addresses"), &used),
                false => subnets::choose_ipv4(&self.kernel.kernel().address_pools(), &used),
            };
            pools.push(Pool { subnet: subnet.ok_or(Error::NoSubnetLeft)?, ..Pool::default() });
        }
        pools.sort_by_key(Pool::is_ipv6);

        let complete = |pool: Pool| {
            let leads_nowhere = spec.internal && spec.leaves_host_out(pool.is_ipv6());
            if leads_nowhere { Ok(pool) } else { subnets::with_gateway(pool) }
        };
        pools.into_iter().map(complete).collect()
    }
}

/// Two networks cannot share a bridge.
fn check_device(state: &State, new: &Entry) -> Result<(), Error> {
    fn bridge(entry: &Entry) -> Option<&String> {
        if let Some(LocalDriver::Bridge { device, .. }) = &entry.settings.driver {
            Some(device)
        } else {
            None
        }
    }
    let Some(device) = bridge(new) else { return Ok(()) };
    state.networks.iter().find(|(_, other)| bridge(other) == Some(device)).map_or(Ok(()), |(other, _)| {
        Err(Error::Forbidden(format!("network {other} has the bridge {device} already: choose another name")))
    })
}

fn take_unused(state: &mut State, wanted: &str) -> Result<Entry, Error> {
    let entry = state.find_by_id_first(wanted)?.clone();
    let name = entry.network.name();
    if entry.network.is_built_in() {
        return Err(Error::Forbidden(format!("{name} is a pre-defined network and cannot be removed")));
    }
    let named = Vec::from_iter(state.members(name).take(MAX_NAMED).map(|id| state.name_of(id)));
    if !named.is_empty() {
        let more = if state.members(name).nth(MAX_NAMED).is_some() { " and others" } else { "" };
        return Err(Error::ActiveEndpoints { network: name.to_owned(), containers: named.join(", ") + more });
    }
    let mut others = state.networks.values().chain(state.instances.values().map(|instance| &instance.entry));
    if let Some(user) = others.find(|other| other.network.spec.config_from == name) {
        let user = user.network.name();
        return Err(Error::Forbidden(format!(
            "configuration network \"{name}\" is in use by network {user}"
        )));
    }
    state.networks.remove(name);
    Ok(entry)
}
