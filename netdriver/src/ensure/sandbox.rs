//! Creates, repairs and removes one sandbox: its namespace, its ports on the bridges of its networks, and its port on
//! the gateway bridge, and its part of published ports.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;

use tokio::sync::RwLockReadGuard;

use super::local_networks::Failures;
use super::local_sandbox::ensure_routes;
use super::{name_missing_kind, plan_and_apply, validate_key};
use crate::cache::{LocalSandboxCache, NetworkCache};
use crate::desired::{Desired, NetworkKey, Sandbox, SandboxKey};
use crate::driver::{gateway, sandbox};
use crate::error::Error;
use crate::kernel_state::{KernelState, LinkKind, LinkRef, Netns, NetnsState};
use crate::load_balancer::WantedTable;
use crate::local::interfaces;
use crate::name;
use crate::netdriver::Netdriver;
use crate::netns_handle::NetnsHandles;
use crate::observe::{self, Extent, Observed, observe};
use crate::ports::links::InboundInterface;
use crate::ports::task_tables::Inbound;
use crate::report::{Outcome, Report, Subject};

impl Netdriver {
    pub(super) async fn ensure_sandbox(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        desired: &Desired,
        failures: &Failures,
    ) -> Report {
        let subject = Subject::Sandbox(key.clone());
        let valid =
            validate_key("sandbox", key.as_str()).and_then(|()| sandbox::validate(key, sandbox, desired));
        if let Err(error) = valid {
            return Report::new(&subject, Err(error));
        }
        if sandbox::is_on_host(key, sandbox, desired) {
            return self.remove_sandbox(key).await;
        }
        let cache = self.sandboxes.get(key);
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
        let mut cleared = sandbox.outbound && std::mem::take(&mut self.gateway.lock().await.is_ready);
        for attachment in sandbox.all_attachments() {
            cleared |= self.networks.get(&attachment.network).mtu.write().await.take().is_some();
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
            self.require_network(network, overlay, report).await?;
        }
        for network in sandbox.local_attachments().iter().map(|attachment| &attachment.network) {
            if let Some(cause) = failures.get(&network.key()) {
                return Err(Error::Network { network: network.name.as_str().into(), cause: cause.clone() });
            }
        }
        sandbox.local.iter().try_for_each(|local| interfaces::validate(key, sandbox, local))?;
        match sandbox.local.as_ref().filter(|local| !local.is_of_task) {
            Some(local) => self.create_local_sandbox(key, sandbox, local, desired).await,
            None => self.create_task_sandbox(key, sandbox, desired, report).await,
        }
    }

    /// The caches of the sandbox's overlay networks, in the order of their keys: see `lock_map`.
    pub(super) fn overlay_caches<'a>(
        &'a self,
        sandbox: &'a Sandbox,
        desired: &Desired,
    ) -> BTreeMap<&'a NetworkKey, impl Deref<Target = NetworkCache>> {
        let networks = sandbox.all_attachments().map(|attachment| &attachment.network);
        networks
            .filter(|key| desired.overlay(key).is_some())
            .map(|key| (key, self.networks.get(key)))
            .collect()
    }

    async fn create_task_sandbox(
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
            true => Some(self.reserve_gateway_address(key, desired, report).await?),
            false => None,
        };
        let host_link = match sandbox.host_ports.is_empty() {
            true => None,
            false => Some(self.reserve_host_link(key)?),
        };
        inbound.interfaces.extend(host_link.map(InboundInterface::host_link));
        let local = sandbox.local_attachments();
        inbound.outbound.extend(interfaces::default_sources(local));
        inbound.outbound.extend(outbound.map(|(_, address)| IpAddr::V4(address)));
        let caches = self.overlay_caches(sandbox, desired);
        let (mtus, locks) = lock_mtus(&caches).await?;
        let context = sandbox::Context {
            networks: &desired.networks,
            mtus: &mtus,
            host_mtu: self.host_mtu(),
            outbound,
            host_link,
            inbound: &inbound,
        };
        let wanted = sandbox::wanted(key, sandbox, &context);
        let mut handles = self.handles().await;
        let mut found = observe_sandbox(&mut handles, key, sandbox, &wanted).await?;
        separate_moved_port(key, &wanted, &mut found);
        if let Some(interfaces) = sandbox.local.clone() {
            self.local_sandboxes
                .lock()
                .insert(key.clone(), LocalSandboxCache { interfaces, is_complete: false });
            interfaces::recognise(key, &wanted, &[], &mut found);
        }
        let mut outcome = name_missing_kind(plan_and_apply(&mut handles, &wanted, &found).await);
        if outcome.errors.is_empty() && !local.is_empty() {
            outcome.append(ensure_routes(&mut handles, key, local, &[]).await?);
        }
        if outcome.errors.is_empty() && !inbound.interfaces.is_empty() {
            outcome.changes.extend(self.ensure_inbound_tables(&mut handles, key, inbound).await?);
        }
        drop((locks, handles));
        if !sandbox.outbound {
            report.append(self.release_gateway_address(key).await);
        }
        Ok(outcome)
    }

    pub(super) async fn remove_sandbox(&self, key: &SandboxKey) -> Report {
        let cache = self.sandboxes.get(key);
        let mut applied_table = cache.lock().await;
        *applied_table = None;
        self.watched_sandboxes.forget(key).await;
        let result = self.try_remove_sandbox(key).await;
        let mut report = Report::new(&Subject::Sandbox(key.clone()), result);
        if report.errors.is_empty() {
            self.host_links.lock().numbers.remove(key);
            self.local_sandboxes.lock().remove(key);
            report.append(self.release_gateway_address(key).await);
        }
        report
    }

    async fn try_remove_sandbox(&self, key: &SandboxKey) -> Result<Outcome, Error> {
        validate_key("sandbox", key.as_str())?;
        let mut handles = self.handles().await;
        let mut outcome = self.return_devices(&mut handles, key, &[]).await;
        let netns = Netns::Sandbox(key.clone());
        let wanted = KernelState::from([(Netns::Host, NetnsState::default())]);
        let mut found = observe_sandbox(&mut handles, key, &Sandbox::default(), &wanted).await?;
        // A leftover file is removed like a namespace.
        if !found.contains_key(&netns) && handles.path(&netns).exists() {
            found.insert(netns, NetnsState::default());
        }
        outcome.append(plan_and_apply(&mut handles, &wanted, &found).await);
        Ok(outcome)
    }
}

/// Returns the MTU of each network, and locks that keep the devices of the networks as they are.
pub(super) async fn lock_mtus<'a>(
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
    let host_link: Vec<&str> =
        on_host.map(String::as_str).filter(|link| name::is_inbound_link(link)).collect();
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
        if let Some(name) = observed.foreign_links.first().filter(|_| sandbox.outbound) {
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
