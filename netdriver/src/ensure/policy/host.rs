//! Keeps the host's barriers and its egress table, for as long as `host_needs` asks for them.

use std::sync::Arc;

use tokio::sync::Mutex;

use super::host_devices::{self, Device};
use super::host_needs::HostNeeds;
use super::outcome;
use crate::desired::Desired;
use crate::ensure::Covered;
use crate::ensure::ports::Ports;
use crate::error::Error;
use crate::key::Netns;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandle;
use crate::policy::barriers::{Barrier, FromTasks, ToTasks};
use crate::policy::egress::Restricted;
use crate::policy::table::{Coverage, PolicyTable};
use crate::policy::transaction;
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
    needs: HostNeeds,
    barriers: Barriers,
}

/// The known state of the host's barriers and their tables.
#[derive(Debug, Default, PartialEq, Eq)]
enum Barriers {
    #[default]
    Absent,
    /// Some may exist: an earlier process has left them, a change has failed, or an audit is due.
    Unverified,
    Applied(Setup),
}

/// Everything from which the host's tables and barriers follow.
#[derive(Debug, PartialEq, Eq)]
struct Setup {
    restricted: Restricted,
    devices: Vec<Device>,
}

impl HostPolicy {
    /// Finds out whether an earlier process has left barriers.
    pub(crate) async fn read_barriers(&self) -> Result<(), Error> {
        let mut cache = self.cache.lock().await;
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(()) };

        match transaction::exists(host.file.as_ref(), ToTasks::TABLE).await {
            Ok(true) => cache.barriers = Barriers::Unverified,
            Ok(false) => {}
            // The driver must open even without nftables, so that its check can name what is missing.
            Err(error) => tracing::debug!(%error, "cannot look for the table of the host's barriers"),
        }

        // The filters outlive a flush of the table.
        for device in self.devices(host).await? {
            if device.has_barrier(&host.netlink).await {
                cache.barriers = Barriers::Unverified;
            }
        }
        Ok(())
    }

    /// Runs before the networks are changed, because the ingress network's barrier needs the host's tables.
    pub(crate) async fn prepare(&self, desired: &Desired) -> Report {
        let mut cache = self.cache.lock().await;
        if self.is_supported {
            cache.needs.add_networks(desired);
        }

        if cache.barriers == Barriers::Absent && cache.needs.has_any_policy() {
            Report::new(&Subject::Gateway, self.apply(&mut cache).await)
        } else {
            Report::default()
        }
    }

    /// Runs after the devices are changed.
    pub(crate) async fn ensure(&self, desired: &Desired, covered: &Covered, report: &mut Report) {
        let mut cache = self.cache.lock().await;
        cache.needs.update_sandboxes(desired, covered);
        cache.needs.release_networks(desired, covered, report);

        match cache.barriers {
            Barriers::Absent if !cache.needs.has_any_policy() => return,
            Barriers::Applied(_) if covered.all => cache.barriers = Barriers::Unverified,
            _ => {}
        }
        let result = if cache.needs.may_have_a_policy() {
            self.apply(&mut cache).await
        } else {
            self.remove(&mut cache).await
        };

        // The container of a restricted sandbox must not start without its rules.
        if let Err(error) = &result {
            let restricted = &cache.needs.restricted.sandboxes;
            for key in covered.sandboxes.iter().filter(|key| restricted.contains_key(*key)) {
                report.errors.push((Subject::Sandbox(key.clone()), Error::policy(error)));
            }
        }
        report.append(Report::new(&Subject::Gateway, result));
    }

    /// Writes the tables again after another program has flushed them.
    pub(crate) async fn restore(&self) -> Result<Outcome, Error> {
        let cache = self.cache.lock().await;
        let Barriers::Applied(setup) = &cache.barriers else { return Ok(Outcome::default()) };

        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        Ok(outcome(&Netns::Host, self.write_tables(host, setup).await?))
    }

    async fn apply(&self, cache: &mut HostPolicyCache) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };

        if cache.barriers == Barriers::Absent {
            // Without barriers, an earlier process cannot have restricted any sandbox.
            cache.needs.restricted.coverage = Coverage::Complete;
            cache.barriers = Barriers::Unverified;
        }

        let wanted = Setup { restricted: cache.needs.restricted.clone(), devices: self.devices(host).await? };
        let guarded = match &cache.barriers {
            Barriers::Applied(setup) if *setup == wanted => return Ok(Outcome::default()),
            Barriers::Applied(setup) => setup.devices.clone(),
            Barriers::Absent | Barriers::Unverified => Vec::new(),
        };

        cache.barriers = Barriers::Unverified;
        let changes = self.write_tables(host, &wanted).await?;
        for device in wanted.devices.iter().filter(|device| !guarded.contains(device)) {
            device.add_barrier(&mut handles).await?;
        }
        cache.barriers = Barriers::Applied(wanted);

        Ok(outcome(&Netns::Host, changes))
    }

    /// Returns the number of changes.
    async fn write_tables(&self, host: &NetnsHandle, setup: &Setup) -> Result<usize, Error> {
        let namespace = host.file.as_ref();
        let to_tasks = ToTasks { nat_bridge: self.namespaces.config.gateway_bridge.clone() };
        let mut changes = transaction::apply(namespace, to_tasks, None).await?.changes;

        let may_write_egress = match setup.restricted.coverage {
            Coverage::Complete => true,
            // A new table would open the barrier for restricted sandboxes that are not known yet.
            Coverage::Partial => transaction::exists(namespace, Restricted::TABLE).await?,
        };
        if may_write_egress {
            changes += transaction::apply(namespace, setup.restricted.clone(), None).await?.changes;
        }

        Ok(changes + self.write_link_chains(host, &setup.devices).await?)
    }

    /// A link can vanish with its sandbox at any moment, and the kernel then refuses its chain. An error is
    /// final only if all links still exist.
    async fn write_link_chains(&self, host: &NetnsHandle, devices: &[Device]) -> Result<usize, Error> {
        let mut links = self.remaining_links(host, devices).await?;
        loop {
            let table =
                FromTasks { links: links.iter().map(|link| (link.index, link.name.clone())).collect() };
            let error = match transaction::apply(host.file.as_ref(), table, None).await {
                Ok(applied) => return Ok(applied.changes),
                Err(error) => error,
            };

            let remaining = self.remaining_links(host, &links).await?;
            if remaining.len() == links.len() {
                return Err(error);
            }
            links = remaining;
        }
    }

    /// The links for published ports among `devices` that still exist.
    async fn remaining_links(&self, host: &NetnsHandle, devices: &[Device]) -> Result<Vec<Device>, Error> {
        let mut existing = self.devices(host).await?;
        existing.retain(|device| device.barrier != Barrier::NatBridge && devices.contains(device));
        Ok(existing)
    }

    async fn remove(&self, cache: &mut HostPolicyCache) -> Result<Outcome, Error> {
        cache.barriers = Barriers::Unverified;
        let mut handles = self.namespaces.handles().await;
        let Some(host) = handles.open(&Netns::Host).await? else { return Ok(Outcome::default()) };
        for device in self.devices(host).await? {
            device.remove_barrier(&mut handles).await?;
        }

        let namespace = handles.get(&Netns::Host).and_then(|host| host.file.as_ref());
        let mut changes = 0;
        for table in [FromTasks::TABLE, Restricted::TABLE, ToTasks::TABLE] {
            if transaction::remove(namespace, table).await? {
                changes += 1;
            }
        }

        cache.barriers = Barriers::Absent;
        Ok(outcome(&Netns::Host, changes))
    }

    async fn devices(&self, host: &NetnsHandle) -> Result<Vec<Device>, Error> {
        let links = self.ports.host_links.lock().numbers.values().copied().collect();
        host_devices::find(host, &self.namespaces.config.gateway_bridge, links).await
    }
}
