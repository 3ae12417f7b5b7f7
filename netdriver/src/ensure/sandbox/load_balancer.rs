//! Brings the nftables table with service addresses and the resolver's port up to date in one sandbox.

use crate::desired::{Desired, Sandbox};
use crate::ensure::sandbox::Sandboxes;
use crate::error::Error;
use crate::kernel::netlink::NetlinkError;
use crate::kernel::netns;
use crate::key::{Netns, NetworkKey, SandboxKey};
use crate::load_balancer::{self, AppliedTable, Changed, WantedTable};
use crate::plan::{Action, Change};
use crate::report::{Outcome, Report, Subject};

impl Sandboxes {
    /// Updates the services of `network` in a sandbox that is attached to it. Errors concern the network, since the
    /// caller has not named the sandbox.
    pub(crate) async fn ensure_services(
        &self,
        key: &SandboxKey,
        sandbox: &Sandbox,
        network: &NetworkKey,
        desired: &Desired,
    ) -> Report {
        let wanted = WantedTable::new(sandbox, desired);
        let cache = self.caches.get(key);
        let mut applied = cache.lock().await;
        if applied.as_mut().is_some_and(|applied| applied.adopt_if_equivalent(&wanted)) {
            self.watched.set_services(key, wanted);
            return Report::default();
        }
        let result = self.ensure_table(key, wanted, &mut applied).await;
        Report::new(&Subject::Network(network.clone()), result)
    }

    /// Updates the table, if the sandbox exists.
    pub(super) async fn ensure_table(
        &self,
        key: &SandboxKey,
        wanted: WantedTable,
        applied: &mut Option<AppliedTable>,
    ) -> Result<Outcome, Error> {
        load_balancer::validate(&wanted, applied.as_ref())?;
        let changed = self.apply_table(key, wanted.clone(), applied).await;
        let Changed { operations, connections } =
            changed.map_err(|cause| Error::LoadBalancer { sandbox: key.clone(), cause })?;
        self.watch_sandbox(key, wanted).await?;
        let updated = (operations > 0).then_some(Change::UpdateServices(operations));
        let deleted = (connections > 0).then_some(Change::DeleteConnections(connections));
        let netns = Netns::Sandbox(key.clone());
        let changes = updated.into_iter().chain(deleted).map(|change| Action::new(&netns, change));
        Ok(Outcome { changes: changes.collect(), errors: Vec::new() })
    }

    async fn apply_table(
        &self,
        key: &SandboxKey,
        wanted: WantedTable,
        applied: &mut Option<AppliedTable>,
    ) -> Result<Changed, NetlinkError> {
        let _permit = self.namespaces.handle_permits.acquire().await.expect("the semaphore is never closed");
        let Some(namespace) = netns::open(&self.namespaces.sandbox_path(key))? else {
            return Ok(Changed::default());
        };
        // Not in `load_balancer::apply`, since the check of the machine calls that as well.
        failpoint::reached(format_args!("sandbox {key}: write load balancer"));
        let mut table = applied.take();
        let work = move || (load_balancer::apply(&wanted, &mut table), table);
        let (changed, table) = netns::run_in(Some(&namespace), work).await?;
        *applied = table;
        changed
    }
}
