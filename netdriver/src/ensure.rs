//! Brings the kernel to the desired state: in which order, and what at the same time.
//!
//! Unwanted sandboxes are removed first and unwanted networks last, so that no task loses its network. Networks are
//! created before the sandboxes that are attached to them.

mod device_filter;
mod encryption_filter;
mod forwarding;
mod gateway;
mod ip_forwarding;
mod ipsec;
mod load_balancer;
mod local_networks;
mod local_sandbox;
mod network;
mod ports;
mod restore;
mod sandbox;
pub(crate) mod sandbox_tables;

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use nix::errno::Errno;

use crate::desired::{Desired, NetworkKey, SandboxKey, Scope};
use crate::error::Error;
use crate::kernel_state::{KernelState, Netns};
use crate::netdriver::Netdriver;
use crate::netns_handle::NetnsHandles;
use crate::plan::{Change, LinkChange, plan};
use crate::report::{Outcome, Report, Subject};
use crate::{apply, name};

/// The number of networks or sandboxes that one call works on at the same time. Each has a few file descriptors open
/// meanwhile.
const CONCURRENCY: usize = 16;

/// The networks and sandboxes that one call covers.
#[derive(Default)]
struct Covered {
    networks: BTreeSet<NetworkKey>,
    sandboxes: BTreeSet<SandboxKey>,
    /// True if the whole node is covered, so that leftovers can be recognised.
    all: bool,
    /// True if there are networks that the call does not know, although it covers the whole node.
    spares_networks: bool,
}

impl Netdriver {
    /// Brings the part of the node that `scope` covers to the desired state.
    ///
    /// Several calls may run at the same time, but only one works on a network or sandbox at a time. If two calls cover
    /// the same one and desire different states, the one that starts on it later wins, so the caller must order such
    /// calls. In particular, [`Scope::All`] removes what its `desired` does not name: no other call may add anything
    /// from the moment at which `desired` was made until the call returns.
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
        for netns in self.existing_netns()?.into_iter().filter(|netns| !spared.contains(netns)) {
            match netns {
                Netns::Network(key) => _ = networks.insert(key),
                Netns::Sandbox(key) => _ = sandboxes.insert(key),
                Netns::Host => {}
            }
        }
        let spares_networks = spared.iter().any(|netns| matches!(netns, Netns::Network(_)));
        Ok(Covered { networks, sandboxes, all: true, spares_networks })
    }

    async fn ensure_covered(&self, desired: &Desired, covered: &Covered) -> Report {
        let mut report = if covered.all { self.move_gateway(desired).await } else { Report::default() };
        let unwanted = covered.sandboxes.iter().filter(|key| !desired.sandboxes.contains_key(key));
        run_all(&mut report, unwanted.map(|key| self.remove_sandbox(key).boxed())).await;

        let (local, failures) = self.ensure_local_networks(desired, covered).await;
        report.append(local);

        report.append(self.complete_encryption_filter(desired).await);
        let networks = covered.networks.iter().filter_map(|key| Some((key, desired.networks.get(key)?)));
        let networks = networks.map(|(key, network)| self.ensure_network(key, network, covered.all).boxed());
        run_all(&mut report, networks).await;

        let sandboxes = covered.sandboxes.iter().filter_map(|key| Some((key, desired.sandboxes.get(key)?)));
        let sandboxes =
            sandboxes.map(|(key, sandbox)| self.ensure_sandbox(key, sandbox, desired, &failures).boxed());
        run_all(&mut report, sandboxes).await;

        let attached = desired.sandboxes.iter().filter_map(|(key, sandbox)| {
            let mut networks = sandbox.attachments.iter().map(|attachment| &attachment.network);
            let network = networks.find(|network| covered.networks.contains(network))?;
            (!covered.sandboxes.contains(key)).then_some((key, sandbox, network))
        });
        let services = attached
            .map(|(key, sandbox, network)| self.ensure_services(key, sandbox, network, desired).boxed());
        run_all(&mut report, services).await;
        report.append(self.ensure_ports(desired, covered).await);

        let unwanted = covered.networks.iter().filter(|key| !desired.networks.contains_key(key));
        let unwanted = unwanted.filter(|key| !desired.local.networks.contains_key(key));
        run_all(&mut report, unwanted.map(|key| self.remove_network(key).boxed())).await;

        if covered.all {
            let is_overlay =
                |subject: &Subject| matches!(subject, Subject::Network(key) if !failures.contains_key(key));
            let network_failed = report.errors.iter().any(|(subject, _)| is_overlay(subject));
            report.append(
                self.audit_encryption_filter(desired, network_failed || covered.spares_networks).await,
            );
            report.append(self.audit_gateway(desired).await);
            report.append(Report::new(&Subject::Gateway, self.audit_forwarding().await));
        }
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

fn validate_key(field: &'static str, key: &str) -> Result<(), Error> {
    if name::is_key(key) {
        return Ok(());
    }
    let allowed = "1 to 64 characters of a-z A-Z 0-9 . _ - are allowed, the first no dot";
    Err(Error::Invalid { field, value: key.to_owned(), allowed })
}

/// Replaces the kernel's "operation not supported" for a new device by an error that names the kind that it lacks.
fn name_missing_kind(mut outcome: Outcome) -> Outcome {
    for error in &mut outcome.errors {
        if let Error::Action { action, cause } = error
            && cause.errno() == Some(Errno::EOPNOTSUPP)
            && let Change::Link { name, change: LinkChange::Create { link, .. } } = &action.change
            && !link.kind.name().is_empty()
        {
            *error = Error::KindUnsupported { name: name.clone(), kind: link.kind.name().to_owned() };
        }
    }
    outcome
}

async fn plan_and_apply(
    handles: &mut NetnsHandles<'_>,
    wanted: &KernelState,
    found: &KernelState,
) -> Outcome {
    apply::apply(handles, plan(wanted, found)).await
}
