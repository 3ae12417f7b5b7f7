//! Creates, repairs and removes the host's part of local networks: their devices, the table of the bridges with the
//! published ports, and the exceptions in other packet filters.
//!
//! One lock guards them, and is held during I/O. A device gets rules only once it is known to be the driver's, so a
//! network that names a device of the host by mistake changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::Arc;

use tokio::sync::Mutex;

use super::ip_forwarding::{Forwarding, set_table};
use super::{Covered, name_missing_kind, plan_and_apply};
use crate::config::Config;
use crate::desired::{Desired, LocalNetwork};
use crate::ensure::ip_forwarding::IpForwarding;
use crate::error::Error;
use crate::family::Family;
use crate::host::Host;
use crate::host::filters::Firewall;
use crate::kernel::state::{KernelState, Link, NetnsState};
use crate::kernel::{conntrack, link, nf_tables};
use crate::key::{Netns, NetworkKey};
use crate::local::table::{self, StaleFlows, TABLE};
use crate::local::{admission, devices, host_access};
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::observe::{Extent, Observed, observe_host};
use crate::plan::{Action, Change};
use crate::report::{Outcome, Report, Subject};
use crate::set_table::{AppliedElements, WantedElements};

/// The local networks that could not be set up, with the reasons.
pub(super) type Failures = BTreeMap<NetworkKey, String>;

/// The host's part of local networks.
#[derive(Debug, Default)]
pub struct LocalCache {
    /// The devices that the driver has created, or has begun to.
    pub devices: BTreeSet<String>,
    /// True if `devices` includes those of earlier processes.
    pub knows_all_devices: bool,
    /// The bridges and the table that the last call has wanted.
    pub bridges: BTreeSet<String>,
    pub wanted: WantedElements,
    pub table: Option<AppliedElements>,
    /// The bridges whose exceptions in other packet filters were in order when `table` was.
    pub with_exceptions: BTreeSet<String>,
}

#[derive(Debug)]
pub struct LocalDevices {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) host: Arc<Host>,
    pub(crate) firewall: Arc<Firewall>,
    pub(crate) forwarding: Arc<IpForwarding>,
    pub(crate) cache: Mutex<LocalCache>,
}

impl LocalDevices {
    /// Covers the named networks, those of the covered sandboxes, and all that are no longer wanted.
    pub(crate) async fn ensure_local_networks(
        &self,
        desired: &Desired,
        covered: &Covered,
    ) -> (Report, Failures) {
        let (local, mut report) = (&desired.local, Report::default());
        if local.networks.is_empty() && !local.is_complete {
            return (report, Failures::new());
        }
        let mut cache = self.cache.lock().await;
        let thorough = covered.all || (local.is_complete && !cache.knows_all_devices);
        let attached = covered.sandboxes.iter().filter_map(|key| desired.sandboxes.get(key)?.local.as_ref());
        let attached: BTreeSet<NetworkKey> =
            attached.flat_map(|local| &local.attachments).map(|of| of.network.key()).collect();
        let is_covered =
            |key: &NetworkKey| thorough || covered.networks.contains(key) || attached.contains(key);
        let networks: Vec<&LocalNetwork> =
            local.networks.iter().filter(|(key, _)| is_covered(key)).map(|(_, network)| &**network).collect();
        if local.is_complete {
            let removed = self.remove_local_devices(desired, thorough, &mut cache).await;
            report.append(Report::new(&Subject::Gateway, removed));
        }
        if let Err(error) = self.create_local_devices(&networks, &mut cache, &mut report).await {
            fail_all(networks.iter().copied(), &error, &mut report);
        }
        // The network of a sandbox that was just removed is not covered, and has a route too many.
        for network in local.networks.values() {
            let Some((name, link)) = host_access::wanted(network, desired) else { continue };
            cache.devices.insert(name.clone());
            report.append(Report::new(
                &Subject::Network(network.key()),
                self.ensure_host_access(name, link, desired).await,
            ));
        }
        match self.ensure_bridge_rules(desired, thorough, &mut cache).await {
            Ok(outcome) => report.changes.extend(outcome.changes),
            Err(error) => {
                fail_all(
                    networks.into_iter().filter(|network| network.bridge().is_some()),
                    &error,
                    &mut report,
                );
                report.errors.push((Subject::Gateway, error));
            }
        }
        let failures = report.errors.iter().filter_map(|(subject, error)| match subject {
            Subject::Network(key) => Some((key.clone(), error.to_string())),
            _ => None,
        });
        let failures = failures.collect();
        (report, failures)
    }

    /// With `thorough`, the host is searched for devices that an earlier process has left.
    async fn remove_local_devices(
        &self,
        desired: &Desired,
        thorough: bool,
        cache: &mut LocalCache,
    ) -> Result<Outcome, Error> {
        if thorough {
            cache.devices.extend(self.existing_local_devices().await?);
            cache.knows_all_devices = true;
        }
        let wanted: BTreeSet<String> = desired
            .local
            .networks
            .values()
            .flat_map(|of| [of.device(), host_access::device(of)])
            .flatten()
            .collect();
        let unwanted: Vec<&str> = cache.devices.difference(&wanted).map(String::as_str).collect();
        if unwanted.is_empty() {
            return Ok(Outcome::default());
        }
        let mut handles = self.namespaces.handles().await;
        let found = observe_host(&mut handles, Extent::LinksWithoutTables(&unwanted)).await?.state;
        // Exceptions go first, since the next process finds them by their device.
        let changes = self.firewall.set_bridge_exceptions(host_file(&handles), &unwanted, false).await;
        let mut outcome = Outcome { changes, errors: Vec::new() };
        outcome.append(plan_and_apply(&mut handles, &on_host(None), &on_host(found.links)).await);
        if outcome.errors.is_empty() {
            cache.devices.retain(|device| wanted.contains(device));
        }
        cache.with_exceptions.retain(|device| wanted.contains(device));
        outcome.changes.extend(self.forwarding.release_forwarding(&mut handles).await?);
        Ok(outcome)
    }

    async fn existing_local_devices(&self) -> Result<Vec<String>, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Vec::new()) };
        let found = host.netlink.dump(link::dump()).await.map_err(Error::read("the host's devices"))?;
        let found = found.iter().filter_map(link::parse);
        let found = found.filter(|found| found.is_ours && devices::is_of_network(&found.link.kind));
        Ok(found.map(|found| found.name).filter(|name| *name != self.config.gateway_bridge).collect())
    }

    async fn create_local_devices(
        &self,
        networks: &[&LocalNetwork],
        cache: &mut LocalCache,
        report: &mut Report,
    ) -> Result<(), Error> {
        let mut valid = Vec::new();
        for network in networks {
            match network.validate(&self.config.gateway_bridge) {
                Ok(()) => valid.extend(network.device().map(|device| (*network, device))),
                Err(error) => report.errors.push((Subject::Network(network.key()), error)),
            }
        }
        if valid.is_empty() {
            return Ok(());
        }
        let mut handles = self.namespaces.handles().await;
        let names: Vec<&str> = valid.iter().map(|(_, device)| device.as_str()).collect();
        let mut found = observe_host(&mut handles, Extent::LinksWithoutTables(&names)).await?;
        for (network, device) in &valid {
            let created =
                create_device(&mut handles, network, device, self.host.host_mtu(), &mut found, cache).await;
            report.append(Report::new(&Subject::Network(network.key()), created));
        }
        let is_routed = |network: &&LocalNetwork| {
            !network.internal && network.bridge().is_some_and(|bridge| cache.devices.contains(bridge))
        };
        let has_ipv6 =
            valid.iter().map(|(network, _)| *network).filter(is_routed).map(LocalNetwork::has_ipv6).max();
        if let Some(has_ipv6) = has_ipv6 {
            let needed = if has_ipv6 { Forwarding::Ports } else { Forwarding::PortsOfIpv4 };
            report.changes.extend(self.forwarding.require_forwarding(host_file(&handles), needed).await?);
        }
        Ok(())
    }

    async fn ensure_host_access(
        &self,
        name: String,
        wanted: Link,
        desired: &Desired,
    ) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let host = observe_host(&mut handles, Extent::LinksWithoutTables(&[&name])).await?;
        if !host.foreign_links.is_empty() {
            return Err(Error::NameInUse { name });
        }
        let is_unknown =
            |netns: &Netns| matches!(netns, Netns::Sandbox(key) if !desired.sandboxes.contains_key(key));
        let keeps_routes = self.namespaces.existing_netns()?.iter().any(is_unknown);
        let mut found = host.state.links;
        for link in found.values_mut() {
            link.kind = wanted.kind.clone();
            // After a restart, further routes may lead to sandboxes that the caller has not adopted yet.
            link.routes.retain(|route| !keeps_routes || wanted.routes.contains(route));
        }
        Ok(name_missing_kind(plan_and_apply(&mut handles, &on_host([(name, wanted)]), &on_host(found)).await))
    }

    async fn ensure_bridge_rules(
        &self,
        desired: &Desired,
        thorough: bool,
        cache: &mut LocalCache,
    ) -> Result<Outcome, Error> {
        let is_ours =
            |network: &LocalNetwork| network.bridge().is_some_and(|name| cache.devices.contains(name));
        let is_complete = desired.local.is_complete && cache.knows_all_devices;
        let mut wanted = WantedElements { is_complete, ..WantedElements::default() };
        let mut bridges = BTreeSet::new();
        for network in desired.local.networks.values().filter(|network| is_ours(network)) {
            table::add_bridge(&mut wanted.elements, network);
            bridges.extend(network.device());
        }
        let attachments = desired
            .sandboxes
            .values()
            .filter_map(|sandbox| sandbox.local.as_ref())
            .flat_map(|local| &local.attachments);
        for attachment in attachments.filter(|of| is_ours(&of.network) && !of.network.internal) {
            table::add_ports(&mut wanted.elements, attachment);
        }
        let is_same = wanted == cache.wanted && cache.table.is_some() && bridges == cache.with_exceptions;
        (cache.wanted, cache.bridges) = (wanted, bridges);
        if is_same && !thorough {
            return Ok(Outcome::default());
        }
        self.apply_bridge_rules(cache).await
    }

    /// Restores the table and the exceptions, if another program has changed the host's packet filter.
    pub(crate) async fn restore_bridge_rules(&self) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        if cache.bridges.is_empty() {
            return Ok(Outcome::default());
        }
        self.apply_bridge_rules(&mut cache).await
    }

    async fn apply_bridge_rules(&self, cache: &mut LocalCache) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        handles.open(&Netns::Host).await?;
        let host = host_file(&handles);

        let update = TABLE.apply(host, cache.wanted.clone(), cache.table.take()).await?;
        let mut changes = update.changes;
        for family in Family::ALL {
            let has_ports = table::has_ports(&update.applied.elements, family);
            let chains = has_ports.then(|| admission::chains(family));
            changes.extend(set_table(host, &admission::table(family), chains).await?);
        }
        if let Some(stale) = StaleFlows::after_change(&update.before, &update.applied.elements) {
            changes.extend(delete_flows(host, stale).await?);
        }
        cache.table = Some(update.applied);

        if update.was_read {
            cache.with_exceptions.clear();
        }
        let unchecked: Vec<&str> =
            cache.bridges.difference(&cache.with_exceptions).map(String::as_str).collect();
        if !unchecked.is_empty() {
            changes.extend(self.firewall.set_bridge_exceptions(host, &unchecked, true).await);
        }
        cache.with_exceptions.clone_from(&cache.bridges);
        Ok(Outcome { changes, errors: Vec::new() })
    }
}

async fn delete_flows(host: Option<&File>, stale: StaleFlows) -> Result<Option<Action>, Error> {
    let deleted = nf_tables::with_socket(host, move |socket| {
        conntrack::delete_all(socket, |found| stale.contains(found))
    });
    let deleted = deleted.await.map_err(|cause| Error::Ports { cause: cause.to_string() })?;
    Ok((deleted > 0).then(|| Action::new(&Netns::Host, Change::DeleteConnections(deleted))))
}

/// A bridge must be the driver's own. A parent may be the operator's, and then stays as it is.
async fn create_device(
    handles: &mut NetnsHandles<'_>,
    network: &LocalNetwork,
    name: &str,
    host_mtu: u32,
    host: &mut Observed,
    cache: &mut LocalCache,
) -> Result<Outcome, Error> {
    let (wanted, found) = (network.wanted_device(host_mtu), host.state.links.get(name));
    let is_other = host.foreign_links.iter().any(|foreign| foreign == name)
        || found.is_some_and(|found| {
            wanted.as_ref().is_none_or(|wanted| wanted.kind.name() != found.kind.name())
        });
    if is_other && network.bridge().is_some() {
        cache.devices.remove(name);
        return Err(Error::NameInUse { name: name.to_owned() });
    }
    if is_other {
        return Ok(Outcome::default());
    }
    let wanted = wanted.ok_or_else(|| Error::NoParent { name: name.to_owned() })?;
    let found = found.map(|found| (name.to_owned(), Link { kind: wanted.kind.clone(), ..found.clone() }));
    cache.devices.insert(name.to_owned());
    let outcome =
        plan_and_apply(handles, &on_host([(name.to_owned(), wanted.clone())]), &on_host(found)).await;
    if outcome.errors.is_empty() {
        // Several networks can have the same parent.
        host.state.links.insert(name.to_owned(), wanted);
    }
    Ok(name_missing_kind(outcome))
}

fn fail_all<'a>(networks: impl Iterator<Item = &'a LocalNetwork>, error: &Error, report: &mut Report) {
    let failed = |key: NetworkKey| {
        (Subject::Network(key.clone()), Error::Network { network: key, cause: error.to_string() })
    };
    report.errors.extend(networks.map(LocalNetwork::key).map(failed));
}

fn host_file<'a>(handles: &'a NetnsHandles<'_>) -> Option<&'a File> {
    handles.get(&Netns::Host).and_then(|host| host.file.as_ref())
}

fn on_host(links: impl IntoIterator<Item = (String, Link)>) -> KernelState {
    KernelState::from([(
        Netns::Host,
        NetnsState { links: links.into_iter().collect(), ..NetnsState::default() },
    )])
}
