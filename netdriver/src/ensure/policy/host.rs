//! Keeps the host's barriers and its egress table while it has a restricted sandbox or a network with a policy.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::Mutex;

use super::host_devices::{self, Device};
use super::outcome;
use crate::desired::{Desired, Mesh};
use crate::ensure::Covered;
use crate::ensure::ports::Ports;
use crate::error::Error;
use crate::key::{Netns, NetworkKey};
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandle;
use crate::policy::barriers::{Barrier, FromTasks, ToTasks};
use crate::policy::egress::Restricted;
use crate::policy::transaction::{self, PolicyTable};
use crate::report::{Outcome, Report, Subject};

#[derive(Debug)]
pub struct HostPolicy {
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) ports: Arc<Ports>,
    pub(crate) is_supported: bool,
    /// The lock is held while the kernel is changed.
    pub(crate) cache: Mutex<HostPolicyCache>,
}

#[derive(Debug, Default)]
pub struct HostPolicyCache {
    restricted: Restricted,
    /// The networks that have a policy.
    networks: BTreeSet<NetworkKey>,
    /// False until a call has covered all networks. The barriers of an earlier process stay until then.
    knows_all_networks: bool,
    /// The host may have barriers.
    is_active: bool,
    /// The rules and the devices that the kernel is known to be configured for.
    applied: Option<(Restricted, Vec<Device>)>,
}

impl HostPolicyCache {
    fn needs_barriers(&self) -> bool {
        let may_have_more = self.is_active && !(self.knows_all_networks && self.restricted.is_complete);
        may_have_more || !self.networks.is_empty() || !self.restricted.sandboxes.is_empty()
    }

    /// A network that has `failed` may still have its policy.
    fn update(&mut self, desired: &Desired, covered: &Covered, failed: impl Fn(&NetworkKey) -> bool) {
        for key in &covered.sandboxes {
            match desired.sandboxes.get(key).filter(|it| it.outbound).and_then(|it| it.egress.clone()) {
                Some(egress) => self.restricted.sandboxes.insert(key.clone(), egress),
                None => self.restricted.sandboxes.remove(key),
            };
        }
        self.restricted.is_complete |= covered.all && !covered.spares_sandboxes;
        let has_all_networks = covered.all && !covered.spares_networks && desired.mesh != Mesh::Unknown;
        let is_covered = |key: &NetworkKey| has_all_networks || covered.networks.contains(key);
        self.networks.retain(|key| has_policy(desired, key) || !is_covered(key) || failed(key));
        self.knows_all_networks |= has_all_networks;
    }
}

fn has_policy(desired: &Desired, network: &NetworkKey) -> bool {
    desired.overlay(network).is_some_and(|overlay| overlay.policy.is_some())
}

impl HostPolicy {
    /// Finds out whether an earlier process has left barriers.
    pub(crate) async fn read_barriers(&self) -> Result<(), Error> {
        let (mut cache, mut handles) = (self.cache.lock().await, self.namespaces.handles().await);
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(()) };
        cache.is_active = transaction::exists(host.file.as_ref(), ToTasks::TABLE).await.unwrap_or_default();
        for device in self.devices(host).await? {
            cache.is_active |= device.has_barrier(&host.netlink).await;
        }
        Ok(())
    }

    /// Runs before the networks are changed, because the ingress network's barrier needs the host's tables.
    pub(crate) async fn prepare(&self, desired: &Desired) -> Report {
        let networks = desired.networks.keys().filter(|key| self.is_supported && has_policy(desired, key));
        let mut cache = self.cache.lock().await;
        cache.networks.extend(networks.cloned());
        if cache.is_active || !cache.needs_barriers() {
            return Report::default();
        }
        Report::new(&Subject::Gateway, self.apply(&mut cache).await)
    }

    /// Runs after the devices are changed. An error also counts for restricted sandboxes, so that their containers do not start.
    pub(crate) async fn ensure(&self, desired: &Desired, covered: &Covered, report: &mut Report) {
        let mut cache = self.cache.lock().await;
        let failed =
            |key: &NetworkKey| report.errors.iter().any(|(of, _)| *of == Subject::Network(key.clone()));
        cache.update(desired, covered, failed);
        cache.applied.take_if(|_| covered.all);
        let result = match (cache.needs_barriers(), cache.is_active) {
            (true, _) => self.apply(&mut cache).await,
            (false, true) => self.remove(&mut cache).await,
            (false, false) => return,
        };
        if let Err(error) = &result {
            let waiting =
                covered.sandboxes.iter().filter(|key| cache.restricted.sandboxes.contains_key(*key));
            report.errors.extend(waiting.map(|key| (Subject::Sandbox(key.clone()), Error::policy(error))));
        }
        report.append(Report::new(&Subject::Gateway, result));
    }

    pub(crate) async fn restore(&self) -> Result<Outcome, Error> {
        let cache = self.cache.lock().await;
        let Some((restricted, devices)) = &cache.applied else { return Ok(Outcome::default()) };
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        Ok(outcome(&Netns::Host, self.write_tables(host, restricted, devices).await?))
    }

    async fn apply(&self, cache: &mut HostPolicyCache) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        // Without barriers, an earlier process cannot have restricted any sandbox.
        cache.restricted.is_complete |= !std::mem::replace(&mut cache.is_active, true);
        let wanted = (cache.restricted.clone(), self.devices(host).await?);
        if cache.applied.as_ref() == Some(&wanted) {
            return Ok(Outcome::default());
        }
        let (restricted, devices) = &wanted;
        let (_, done) = cache.applied.take().unwrap_or_default();
        let changes = self.write_tables(host, restricted, devices).await?;
        for device in devices.iter().filter(|device| !done.contains(device)) {
            device.add_barrier(&mut handles).await?;
        }
        cache.applied = Some(wanted);
        Ok(outcome(&Netns::Host, changes))
    }

    /// Returns the number of changes.
    async fn write_tables(
        &self,
        host: &NetnsHandle,
        restricted: &Restricted,
        devices: &[Device],
    ) -> Result<usize, Error> {
        let (file, nat_bridge) = (host.file.as_ref(), self.namespaces.config.gateway_bridge.clone());
        let (_, mut changes) = transaction::apply(file, ToTasks { nat_bridge }, None).await?;
        // A new table would let the sandboxes out that are not known yet.
        if restricted.is_complete || transaction::exists(file, Restricted::TABLE).await? {
            changes += transaction::apply(file, restricted.clone(), None).await?.1;
        }
        Ok(changes + self.write_link_chains(host, devices).await?)
    }

    /// A link can vanish with its sandbox at any moment, and the kernel then refuses its chain.
    async fn write_link_chains(&self, host: &NetnsHandle, devices: &[Device]) -> Result<usize, Error> {
        let mut links = Vec::from_iter(devices.iter().filter(|device| device.barrier != Barrier::NatBridge));
        let mut failure = None;
        loop {
            let (count, existing) = (links.len(), self.devices(host).await?);
            links.retain(|link| existing.contains(link));
            if let Some(error) = failure.filter(|_| links.len() == count) {
                return Err(error);
            }
            let table =
                FromTasks { links: links.iter().map(|link| (link.index, link.name.clone())).collect() };
            match transaction::apply(host.file.as_ref(), table, None).await {
                Ok((_, changes)) => return Ok(changes),
                Err(error) => failure = Some(error),
            }
        }
    }

    async fn remove(&self, cache: &mut HostPolicyCache) -> Result<Outcome, Error> {
        cache.applied = None;
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        for device in self.devices(host).await? {
            device.remove_barrier(&mut handles).await?;
        }
        let (file, mut changes) = (handles.get(&Netns::Host).and_then(|host| host.file.as_ref()), 0);
        for table in [FromTasks::TABLE, Restricted::TABLE, ToTasks::TABLE] {
            changes += usize::from(transaction::remove(file, table).await?);
        }
        cache.is_active = false;
        Ok(outcome(&Netns::Host, changes))
    }

    async fn devices(&self, host: &NetnsHandle) -> Result<Vec<Device>, Error> {
        let links = self.ports.host_links.lock().numbers.values().copied().collect();
        host_devices::find(host, &self.namespaces.config.gateway_bridge, links).await
    }
}
