//! Creates, repairs and removes one sandbox: its namespace, its ports on the bridges of its networks, and its port on
//! the gateway bridge, and its part of published ports.

mod announce;
mod load_balancer;
mod local;
pub(crate) mod tables;
pub mod wanted;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;

use lock_map::LockMap;
use tokio::sync::{Mutex, RwLockReadGuard};

use super::local_networks::Failures;
use super::network::NetworkCache;
use super::{name_missing_kind, plan_and_apply, validate_key};
use crate::apply::apply;
use crate::desired::{Desired, LocalInterfaces, Sandbox};
use crate::driver::gateway;
use crate::ensure::gateway::NatGateway;
use crate::ensure::network::Overlays;
use crate::ensure::ports::Ports;
use crate::error::Error;
use crate::fence::Fences;
use crate::host::Host;
use crate::kernel::state::{KernelState, LinkKind, LinkRef, NetnsState};
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::load_balancer::{AppliedTable, WantedTable};
use crate::local::interfaces;
use crate::name;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::observe::{self, Extent, Observed, observe};
use crate::plan::plan;
use crate::ports::links::InboundInterface;
use crate::ports::task_tables::Inbound;
use crate::report::{Outcome, Report, Subject};
use tables::WatchedSandboxes;

/// The nftables table that a sandbox was given.
pub type SandboxCache = Mutex<Option<AppliedTable>>;

/// The interfaces on local networks that a sandbox was last given.
#[derive(Debug, Default)]
pub struct LocalSandboxCache {
    pub interfaces: LocalInterfaces,
    pub is_complete: bool,
}

#[derive(Debug)]
pub struct Sandboxes {
    pub fences: Arc<Fences>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) host: Arc<Host>,
    pub(crate) gateway: Arc<NatGateway>,
    pub(crate) overlays: Arc<Overlays>,
    pub(crate) ports: Arc<Ports>,
    pub(crate) caches: Arc<LockMap<SandboxKey, SandboxCache>>,
    pub(crate) local: parking_lot::Mutex<BTreeMap<SandboxKey, LocalSandboxCache>>,
    pub(crate) watched: WatchedSandboxes,
}

impl Sandboxes {
    pub(crate) async fn ensure_sandbox(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        desired: &Desired,
        failures: &Failures,
    ) -> Report {
        let subject = Subject::Sandbox(key.clone());
        let valid =
            validate_key("sandbox", key.as_str()).and_then(|()| wanted::validate(key, sandbox, desired));
        if let Err(error) = valid {
            return Report::new(&subject, Err(error));
        }
        if wanted::is_on_host(sandbox, desired) {
            return self.remove_sandbox(key).await;
        }
        let cache = self.caches.get(key);
        let mut applied_table = cache.lock().await;
        let mut report = Report::default();
        let mut result = self.create_sandbox(key, sandbox, desired, failures, &mut report).await;
        let is_complete = |result: &Result<Outcome, Error>| matches!(result, Ok(o) if o.errors.is_empty());
        if !is_complete(&result) && self.clear_caches(sandbox).await {
            // The caches may have been wrong. The second attempt reads the kernel.
            result = self.create_sandbox(key, sandbox, desired, failures, &mut report).await;
        }
        let is_complete = is_complete(&result);
        report.append(Report::new(&subject, result));
        if is_complete {
            let table = WantedTable::new(sandbox, desired);
            report.append(Report::new(&subject, self.ensure_table(key, table, &mut applied_table).await));
        }
        report
    }

    /// Clears the caches of the sandbox's networks and of the gateway. Returns whether there was anything in them.
    async fn clear_caches(&self, sandbox: &Sandbox) -> bool {
        let mut cleared = sandbox.outbound && std::mem::take(&mut self.gateway.cache.lock().await.is_ready);
        for attachment in sandbox.all_attachments() {
            cleared |= self.overlays.caches.get(&attachment.network).mtu.write().await.take().is_some();
        }
        cleared
    }

    /// Creates or repairs the sandbox, after the networks and the gateway that it needs.
    async fn create_sandbox(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        desired: &Desired,
        failures: &Failures,
        report: &mut Report,
    ) -> Result<Outcome, Error> {
        for attachment in sandbox.all_attachments() {
            let network = &attachment.network;
            let known =
                desired.networks.get(network).ok_or_else(|| Error::UnknownNetwork(network.clone()))?;
            let Some(overlay) = known.as_overlay() else { continue };
            self.overlays.require_network(network, overlay, report).await?;
        }
        for network in sandbox.local_attachments().iter().map(|attachment| &attachment.network) {
            if let Some(cause) = failures.get(&network.key()) {
                return Err(Error::Network { network: network.name.as_str().into(), cause: cause.clone() });
            }
        }
        sandbox.local.iter().try_for_each(|local| interfaces::validate(key, sandbox, local))?;
        self.build_sandbox(key, sandbox, desired, report).await
    }

    /// The caches of the sandbox's overlay networks, in the order of their keys.
    fn overlay_caches<'a>(
        &'a self,
        sandbox: &'a Sandbox,
        desired: &Desired,
    ) -> BTreeMap<&'a NetworkKey, impl Deref<Target = NetworkCache>> {
        let networks = sandbox.all_attachments().map(|attachment| &attachment.network);
        networks
            .filter(|key| desired.overlay(key).is_some())
            .map(|key| (key, self.overlays.caches.get(key)))
            .collect()
    }

    /// The same for tasks and for the containers of users, which have neither the gateway nor the ports of the swarm.
    async fn build_sandbox(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        desired: &Desired,
        report: &mut Report,
    ) -> Result<Outcome, Error> {
        let mut inbound = Inbound { on_networks: addresses_on_networks(sandbox), ..Inbound::default() };
        let mesh = sandbox
            .ingress
            .iter()
            .filter_map(|of| Some(InboundInterface::mesh(of, desired.overlay(&of.network)?)));
        inbound.interfaces.extend(mesh);
        let outbound = match sandbox.outbound {
            true => Some(self.gateway.reserve_gateway_address(key, desired, report).await?),
            false => None,
        };
        let host_link = match sandbox.host_ports.is_empty() {
            true => None,
            false => Some(self.ports.reserve_host_link(key)?),
        };
        inbound.interfaces.extend(host_link.map(InboundInterface::host_link));
        inbound.outbound.extend(interfaces::default_sources(sandbox.local_attachments()));
        inbound.outbound.extend(outbound.map(|(_, address)| IpAddr::V4(address)));
        let outbound_ipv6 =
            outbound.filter(|_| self.gateway.has_ipv6()).map(|(_, address)| gateway::ipv6::address(address));
        inbound.outbound.extend(outbound_ipv6);
        let caches = self.overlay_caches(sandbox, desired);
        let (mtus, locks) = lock_mtus(&caches).await?;
        let gso_max_sizes =
            caches.iter().map(|(key, cache)| ((*key).clone(), *cache.gso_max_size.lock())).collect();
        let context = wanted::Context {
            mtus: &mtus,
            gso_max_sizes,
            host_mtu: self.host.host_mtu(),
            outbound,
            outbound_ipv6,
            host_link,
            inbound: &inbound,
        };
        let wanted = wanted::wanted(key, sandbox, &context);
        let mut handles = self.namespaces.handles().await;
        let mut outcome = self.apply_sandbox(&mut handles, key, sandbox, &wanted).await?;
        if outcome.errors.is_empty() && !inbound.interfaces.is_empty() {
            outcome.changes.extend(self.ensure_inbound_tables(&mut handles, key, inbound).await?);
        }
        drop((locks, handles));
        for network in caches.keys() {
            outcome.errors.extend(self.overlays.ensure_barrier(network, key).await.err());
        }
        if !sandbox.outbound {
            report.append(self.gateway.release_gateway_address(key).await);
        }
        Ok(outcome)
    }

    /// Gives the sandbox its devices and routes.
    async fn apply_sandbox(
        &self,
        handles: &mut NetnsHandles<'_>,
        key: &SandboxKey,
        sandbox: &Sandbox,
        wanted: &KernelState,
    ) -> Result<Outcome, Error> {
        let attachments = sandbox.local_attachments();
        let mut outcome = self.return_devices(handles, key, attachments).await;
        if !outcome.errors.is_empty() {
            return Ok(outcome);
        }
        let mut found = observe_sandbox(handles, key, sandbox, wanted).await?;
        separate_moved_port(key, wanted, &mut found);
        let started =
            sandbox.local.clone().map(|interfaces| LocalSandboxCache { interfaces, is_complete: false });
        let before =
            started.and_then(|started| self.local.lock().insert(key.clone(), started)).unwrap_or_default();
        let earlier = &before.interfaces.attachments;
        interfaces::recognise(key, wanted, earlier, &mut found);
        let mut actions = plan(wanted, &found);
        let is_unchanged =
            sandbox.local.as_ref().is_some_and(|local| !local.is_of_task && *local == before.interfaces);
        let is_settled = before.is_complete && is_unchanged && !local::unsettles(&actions);
        actions.retain(|action| !is_settled || !matches!(action.netns, Netns::Sandbox(_)));
        let unannounced = announce::due(attachments, &actions);
        outcome.append(name_missing_kind(apply(handles, actions).await));
        if outcome.errors.is_empty() {
            announce::send(handles, key, &unannounced).await;
        }
        let has_routes = !attachments.is_empty() || !earlier.is_empty();
        if outcome.errors.is_empty() && has_routes && !is_settled {
            local::write_sysctls(handles, key, attachments).await?;
            outcome.append(local::ensure_routes(handles, key, attachments, earlier).await?);
        }
        if let Some(cache) = self.local.lock().get_mut(key) {
            cache.is_complete = outcome.errors.is_empty();
        }
        Ok(outcome)
    }

    pub(crate) async fn remove_sandbox(&self, key: &SandboxKey) -> Report {
        let cache = self.caches.get(key);
        let mut applied_table = cache.lock().await;
        *applied_table = None;
        self.watched.forget(key).await;
        let result = self.try_remove_sandbox(key).await;
        let mut report = Report::new(&Subject::Sandbox(key.clone()), result);
        if report.errors.is_empty() {
            self.ports.host_links.lock().numbers.remove(key);
            self.local.lock().remove(key);
            report.append(self.gateway.release_gateway_address(key).await);
        }
        report
    }

    async fn try_remove_sandbox(&self, key: &SandboxKey) -> Result<Outcome, Error> {
        validate_key("sandbox", key.as_str())?;
        let mut handles = self.namespaces.handles().await;
        let mut outcome = self.return_devices(&mut handles, key, &[]).await;
        let netns = Netns::Sandbox(key.clone());
        let wanted = KernelState::from([(Netns::Host, NetnsState::default())]);
        let mut found = observe_sandbox(&mut handles, key, &Sandbox::default(), &wanted).await?;
        // A leftover file is removed like a namespace.
        if !found.contains_key(&netns) && handles.path(&netns).exists() {
            found.insert(netns, NetnsState::default());
        }
        outcome.append(plan_and_apply(&mut handles, &wanted, &found).await);
        drop(handles);

        if outcome.errors.is_empty() {
            self.fences.forget(key).await?;
        }
        Ok(outcome)
    }
}

/// Returns the MTU of each network, and locks that keep the devices of the networks as they are.
async fn lock_mtus<'a>(
    caches: &'a BTreeMap<&NetworkKey, impl Deref<Target = NetworkCache>>,
) -> Result<(BTreeMap<NetworkKey, u32>, Vec<RwLockReadGuard<'a, Option<u32>>>), Error> {
    let (mut mtus, mut locks) = (BTreeMap::new(), Vec::new());
    for (&network, cache) in caches {
        let mtu = cache.mtu.read().await;
        let removed = || Error::Network { network: network.clone(), cause: "it was just removed".to_owned() };
        mtus.insert(network.clone(), mtu.ok_or_else(removed)?);
        locks.push(mtu);
    }
    Ok((mtus, locks))
}

fn addresses_on_networks(sandbox: &Sandbox) -> Vec<IpAddr> {
    let on_overlays = sandbox.attachments.iter().flat_map(|of| &of.addresses);
    let on_local = sandbox.local_attachments().iter().flat_map(|of| &of.addresses);
    on_overlays.chain(on_local).map(|address| address.addr()).collect()
}

/// Reads the sandbox and its ports. The cost does not depend on the size of its networks.
async fn observe_sandbox(
    handles: &mut NetnsHandles<'_>,
    key: &SandboxKey,
    sandbox: &Sandbox,
    wanted: &KernelState,
) -> Result<KernelState, Error> {
    let (network_port, gateway_port) = (name::network_port(key), name::gateway_port(key));
    let mut extents = vec![
        (Netns::Sandbox(key.clone()), Extent::All),
        (Netns::Host, Extent::BridgePort { name: &gateway_port, fdb_entry: None }),
    ];
    let on_host = wanted.get(&Netns::Host).into_iter().flat_map(|host| host.links.keys());
    let (host_link, local_ports): (Vec<&str>, Vec<&str>) = on_host
        .map(String::as_str)
        .filter(|link| *link != gateway_port)
        .partition(|link| name::is_inbound_link(link));
    extents.extend(
        local_ports.into_iter().map(|name| (Netns::Host, Extent::BridgePort { name, fdb_entry: None })),
    );
    extents.extend((!host_link.is_empty()).then_some((Netns::Host, Extent::Links(&host_link))));
    let moved = interfaces::moved(sandbox.local_attachments());
    extents.extend((!moved.is_empty()).then(|| (Netns::Sandbox(key.clone()), Extent::Links(&moved))));
    for attachment in sandbox.all_attachments() {
        let port = Extent::BridgePort { name: &network_port, fdb_entry: Some(attachment.mac) };
        extents.push((Netns::Network(attachment.network.clone()), port));
    }
    let mut found: BTreeMap<Netns, Observed> = BTreeMap::new();
    for (netns, extent) in extents {
        let Some(observed) = observe(handles, &netns, extent).await? else { continue };
        let is_wanted =
            |name: &&String| wanted.get(&netns).is_some_and(|state| state.links.contains_key(*name));
        if let Some(name) = observed.foreign_links.iter().find(is_wanted) {
            return Err(Error::NameInUse { name: name.clone() });
        }
        match found.get_mut(&netns) {
            Some(earlier) => earlier.add_links(observed),
            None => _ = found.insert(netns, observed),
        }
    }
    Ok(observe::join(found, wanted))
}

/// Takes the ends of the sandbox's port on the gateway bridge for unrelated devices if the gateway has moved and the
/// port is still for the old address. So both are replaced, and the default route over the old address goes with them.
fn separate_moved_port(key: &SandboxKey, wanted: &KernelState, found: &mut KernelState) {
    let name = name::gateway_port(key);
    let port = |state: &KernelState| state.get(&Netns::Host)?.links.get(&name).cloned();
    let (Some(new), Some(old)) = (port(wanted), port(found)) else { return };
    let address = gateway::sandbox_address(&old);
    if address.is_none() || address == gateway::sandbox_address(&new) {
        return;
    }
    let ends = [Some(LinkRef { netns: Netns::Host, name }), old.veth_peer().cloned()];
    for end in ends.into_iter().flatten() {
        let link = found.get_mut(&end.netns).and_then(|state| state.links.get_mut(&end.name));
        if let Some(link) = link {
            link.kind = LinkKind::Veth(None);
        }
    }
}
