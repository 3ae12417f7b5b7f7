//! Brings the kernel to the desired state: in which order, and what at the same time.
//!
//! Unwanted sandboxes are removed first and unwanted networks last, so that no task loses its network. Networks are
//! created before the sandboxes that are attached to them.

use std::collections::BTreeSet;

use compile_once::compile_once;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};

use super::Netdriver;
use crate::desired::{Desired, Mesh, Scope};
use crate::ensure::Covered;
use crate::error::Error;
use crate::key::Netns;
use crate::report::{Report, Subject};

/// The number of networks or sandboxes that one call works on at the same time. Each has a few file descriptors open
/// meanwhile.
const CONCURRENCY: usize = 16;

impl Netdriver {
    /// Brings the part of the node that `scope` covers to the desired state.
    ///
    /// Several calls may run at the same time, but only one works on a network or sandbox at a time. If two calls cover
    /// the same one and desire different states, the one that starts on it later wins, so the caller must order such
    /// calls. In particular, [`Scope::All`] removes what its `desired` does not name: no other call may add anything
    /// from the moment at which `desired` was made until the call returns.
    #[compile_once]
    pub async fn ensure(&self, desired: &Desired, scope: Scope) -> Report {
        let report = match self.covered(desired, scope) {
            Ok(covered) => self.ensure_covered(desired, &covered).await,
            Err(error) => Report::new(&Subject::Host, Err(error)),
        };
        for action in &report.changes {
            tracing::debug!("{action}");
        }
        report
    }

    /// Changes only the backends of virtual addresses and published ports. Of `desired`'s overlays it reads the
    /// services and subnets, so the caller need not know their peers, keys and policies.
    #[compile_once]
    pub async fn ensure_backends(&self, desired: &Desired) -> Report {
        let mut report = Report::default();
        let services = desired.sandboxes.iter().filter_map(|(key, sandbox)| {
            let network = &sandbox.attachments.first()?.network;
            Some(self.sandboxes.ensure_services(key, sandbox, network, desired).boxed())
        });
        run_all(&mut report, services).await;

        if let Mesh::Member(member) = &desired.mesh {
            let served = self.ports.ensure_mesh_backends(member, desired).await;
            report.append(Report::new(&Subject::Network(member.network.clone()), served));
        }
        report
    }

    fn covered(&self, desired: &Desired, scope: Scope) -> Result<Covered, Error> {
        let spared = match scope {
            Scope::Only { networks, sandboxes } => {
                return Ok(Covered { networks, sandboxes, ..Covered::default() });
            }
            Scope::All => BTreeSet::new(),
            Scope::AllExcept(spared) => spared,
        };
        let mut networks = BTreeSet::from_iter(desired.networks.keys().cloned());
        let mut sandboxes = BTreeSet::from_iter(desired.sandboxes.keys().cloned());
        for netns in self.namespaces.existing_netns()?.into_iter().filter(|netns| !spared.contains(netns)) {
            match netns {
                Netns::Network(key) => _ = networks.insert(key),
                Netns::Sandbox(key) => _ = sandboxes.insert(key),
                Netns::Host => {}
            }
        }
        let spares_networks = spared.iter().any(|netns| matches!(netns, Netns::Network(_)));
        let spares_sandboxes = spared.iter().any(|netns| matches!(netns, Netns::Sandbox(_)));
        Ok(Covered { networks, sandboxes, all: true, spares_networks, spares_sandboxes })
    }

    async fn ensure_covered(&self, desired: &Desired, covered: &Covered) -> Report {
        let mut report = Report::default();
        if covered.all {
            report.append(self.restore_wireguard().await);
            report.append(self.gateway.move_gateway(desired).await);
        }
        let unwanted = covered.sandboxes.iter().filter(|key| !desired.sandboxes.contains_key(key));
        run_all(&mut report, unwanted.map(|key| self.sandboxes.remove_sandbox(key).boxed())).await;

        let (local, failures) = self.local.ensure_local_networks(desired, covered).await;
        report.append(local);

        report.append(self.encryption.complete_encryption_filter(desired).await);
        report.append(self.policy.prepare(desired).await);
        let networks = covered.networks.iter().filter_map(|key| Some((key, desired.networks.get(key)?)));
        let networks =
            networks.map(|(key, network)| self.overlays.ensure_network(key, network, covered.all).boxed());
        run_all(&mut report, networks).await;

        let sandboxes = covered.sandboxes.iter().filter_map(|key| Some((key, desired.sandboxes.get(key)?)));
        let sandboxes = sandboxes
            .map(|(key, sandbox)| self.sandboxes.ensure_sandbox(key, sandbox, desired, &failures).boxed());
        run_all(&mut report, sandboxes).await;

        let attached = desired.sandboxes.iter().filter_map(|(key, sandbox)| {
            let mut networks = sandbox.attachments.iter().map(|attachment| &attachment.network);
            let network = networks.find(|network| covered.networks.contains(network))?;
            (!covered.sandboxes.contains(key)).then_some((key, sandbox, network))
        });
        let services = attached.map(|(key, sandbox, network)| {
            self.sandboxes.ensure_services(key, sandbox, network, desired).boxed()
        });
        run_all(&mut report, services).await;
        report.append(self.ports.ensure_ports(desired, covered).await);

        let unwanted = covered.networks.iter().filter(|key| !desired.networks.contains_key(key));
        let unwanted = unwanted.filter(|key| !desired.local.networks.contains_key(key));
        run_all(&mut report, unwanted.map(|key| self.overlays.remove_network(key).boxed())).await;

        if covered.all {
            let is_overlay =
                |subject: &Subject| matches!(subject, Subject::Network(key) if !failures.contains_key(key));
            let network_failed = report.errors.iter().any(|(subject, _)| is_overlay(subject));
            let keep_all = network_failed || covered.spares_networks;
            report.append(self.encryption.audit_encryption_filter(desired, keep_all).await);
            report
                .append(Report::new(&Subject::Host, self.overlays.data_path.audit(desired, keep_all).await));
            report.append(self.gateway.audit_gateway(desired).await);
            report.append(Report::new(&Subject::Gateway, self.forwarding.audit_forwarding().await));
        }
        self.metadata.ensure(desired, covered, &mut report).await;
        self.policy.ensure(desired, covered, &mut report).await;
        report
    }
}

/// Runs units of work at the same time and appends their reports.
///
/// The futures are boxed, since the compiler cannot prove that a stream over borrowing closures is `Send`.
async fn run_all<'a>(report: &mut Report, work: impl Iterator<Item = BoxFuture<'a, Report>>) {
    let work: Vec<_> = work.collect();
    let mut reports = stream::iter(work).buffer_unordered(CONCURRENCY);
    while let Some(next) = reports.next().await {
        report.append(next);
    }
}
