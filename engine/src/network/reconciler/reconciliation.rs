//! One reconciliation: the parts of the kernel that it covers, and what follows when it has ended.
//!
//! Managers and tasks get an answer for the state in which the reconciliation started. Later changes belong to the next
//! one.

use std::collections::{BTreeMap, BTreeSet};

use backon::BackoffBuilder;
use netdriver::{Incarnation, Netns, NetworkKey, SandboxKey, Scope, Subject};
use proto::model::NetworkId;
use tokio::time::Instant;

use super::local_networks::Keeping;
use super::{RETRY, Reconciler, Running, repairs};
use crate::endpoints::NetworkEndpoints;
use crate::kernel::Outcome;
use crate::network::confirmations::AppliedUpdates;
use crate::network::desired_state::Dirty;
use crate::network::encryption::AppliedKeys;
use crate::network::error::Error;
use crate::network_config::network_key;
use crate::owner::Owner;

/// The state in which a reconciliation started.
#[derive(Default)]
pub(super) struct Reconciliation {
    covered: Dirty,
    /// Nothing was pending, so every change repairs what another program has changed.
    is_audit: bool,
    created: BTreeSet<SandboxKey>,
    removed: BTreeSet<SandboxKey>,
    /// The endpoints of the networks that are current.
    endpoints: BTreeMap<NetworkId, NetworkEndpoints>,
    keys: BTreeMap<NetworkId, AppliedKeys>,
    updates: AppliedUpdates,
    /// The owners that have asked for the removal of all that they have.
    cleared: Vec<Owner>,
    keeping: Vec<Keeping>,
}

impl Reconciler {
    /// Starts to reconcile everything that is pending and can be applied now, or the whole node for an audit. None if
    /// there is nothing to do.
    pub(super) fn start(&mut self, is_audit: bool) -> Running {
        let nothing_pending = self.dirty.is_empty();
        self.dirty.all |= is_audit;
        let covered = self.dirty.take_applicable(&self.desired);
        if covered.is_empty() {
            return None;
        }
        let directory = &self.desired.directory;
        let used = self.desired.networks().into_keys().filter(|id| covered.covers_network(id));
        let used: Vec<&NetworkId> = used.collect();
        let current = used.iter().filter(|id| directory.is_current(id));
        let endpoints =
            current.filter_map(|id| Some(((*id).clone(), directory.endpoints(id)?.clone()))).collect();
        let keys = used.iter().filter_map(|id| {
            let received = directory.encryption(id)?;
            Some(((*id).clone(), self.desired.memberships.after_applying(id, received)?))
        });
        let reconciliation = Reconciliation {
            is_audit: is_audit && nothing_pending && covered.all,
            created: self
                .desired
                .sandboxes()
                .filter(|sandbox| covered.covers_sandbox(sandbox))
                .cloned()
                .collect(),
            removed: self
                .detaching
                .keys()
                .filter(|sandbox| covered.covers_sandbox(sandbox))
                .cloned()
                .collect(),
            endpoints,
            keys: keys.collect(),
            updates: self.confirmations.start(directory, |id| covered.covers_network(id)),
            cleared: self.clearing.keys().copied().filter(|_| covered.all).collect(),
            keeping: std::mem::take(&mut self.keeping),
            covered,
        };
        let (kernel, desired) = (self.kernel.clone(), self.desired.to_netdriver());
        let scope = self.scope(&reconciliation);
        let (proxy, routes) = (self.proxy.clone(), self.desired.routes());
        let work = async move {
            let outcome = match scope {
                Ok(scope) => kernel.ensure(&desired, scope).await,
                Err(error) => Outcome { errors: vec![(Subject::Host, error)], ..Outcome::default() },
            };
            if let Some(routes) = routes {
                proxy.apply(routes).await;
            }
            outcome
        };
        Some((reconciliation, Box::pin(work)))
    }

    fn scope(&self, Reconciliation { covered, keeping, .. }: &Reconciliation) -> Result<Scope, String> {
        if covered.all {
            return self.whole_node();
        }
        let local = keeping.iter().flat_map(|keeping| &keeping.added).cloned();
        let networks = covered.networks.iter().map(network_key).chain(local).collect();
        Ok(Scope::Only { networks, sandboxes: covered.sandboxes.clone() })
    }

    /// The scope of the whole node, without the namespaces of owners that have not finished their adoption.
    fn whole_node(&self) -> Result<Scope, String> {
        let is_unknown = |id: &str| !self.desired.adopted.contains(&Owner::of(id));
        let spared = self.kernel.existing_netns()?.into_iter().filter(|netns| match netns {
            Netns::Network(key) => is_unknown(key.as_str()),
            Netns::Sandbox(key) => is_unknown(key.as_str()),
            Netns::Host => false,
        });
        let spared = BTreeSet::from_iter(spared);
        Ok(if spared.is_empty() { Scope::All } else { Scope::AllExcept(spared) })
    }

    /// Leaves all that the reconciliation covered to the next one.
    pub(super) fn cancel(&mut self, reconciliation: Reconciliation) {
        self.confirmations.finish(reconciliation.updates, &self.desired.directory, |_| true);
        self.dirty.append(reconciliation.covered);
        self.keeping.extend(reconciliation.keeping);
    }

    pub(super) fn finish(&mut self, mut reconciliation: Reconciliation, outcome: &Outcome) {
        let has_failed = |id: &NetworkId| concerns_network(outcome, &network_key(id));
        let updates = std::mem::take(&mut reconciliation.updates);
        self.confirmations.finish(updates, &self.desired.directory, has_failed);
        if reconciliation.is_audit {
            self.finish_audit(outcome);
        }
        for sandbox in &reconciliation.created {
            self.finish_sandbox(sandbox, outcome);
        }
        for sandbox in &reconciliation.removed {
            if let Some(reply) = self.detaching.remove(sandbox) {
                let _ = reply.send(sandbox_result(sandbox, outcome));
            }
        }
        for (network, endpoints) in std::mem::take(&mut reconciliation.endpoints) {
            self.finish_network(network, endpoints, outcome);
        }
        for owner in &reconciliation.cleared {
            if let Some(reply) = self.clearing.remove(owner) {
                let errors = outcome.errors.iter().filter(|(subject, _)| concerns_owner(subject, *owner));
                let _ = reply.send(first_error(errors).map_or(Ok(()), Err));
            }
        }
        reconciliation.keeping.drain(..).for_each(|keeping| keeping.finish(outcome));
        self.finish_encryption(std::mem::take(&mut reconciliation.keys), outcome);
        self.schedule_retry(&reconciliation.covered, outcome);
        self.answer_attached();
    }

    fn finish_audit(&mut self, outcome: &Outcome) {
        let mended: Vec<String> = outcome.changes.iter().map(ToString::to_string).collect();
        repairs::count(&mended, &self.mended);
        let result = first_error(outcome.errors.iter()).map_or(Ok(mended), Err);
        self.audits.drain(..).for_each(|reply| drop(reply.send(result.clone())));
    }

    fn finish_sandbox(&mut self, sandbox: &SandboxKey, outcome: &Outcome) {
        match sandbox_result(sandbox, outcome) {
            // The task was detached or attached again meanwhile, so the next reconciliation decides.
            _ if self.detaching.contains_key(sandbox) || self.dirty.sandboxes.contains(sandbox) => {}
            Ok(()) => {
                self.sandboxes.insert(sandbox.clone());
            }
            Err(error) => {
                if let Some((_, reply)) = self.attaching.remove(sandbox) {
                    let _ = reply.send(Err(error));
                }
            }
        }
    }

    fn finish_network(&mut self, network: NetworkId, endpoints: NetworkEndpoints, outcome: &Outcome) {
        let has_failed = concerns_network(outcome, &network_key(&network));
        self.failed.remove(&network);
        self.failed.extend(has_failed.then(|| network.clone()));
        // The first time, names are published even after a failure: a part of a network is better than nothing.
        if !has_failed || !self.in_kernel.contains_key(&network) {
            self.in_kernel.insert(network.clone(), endpoints);
            self.publish_zone(&network);
        }
        if self.desired.is_used(&network) {
            self.applied.insert(network);
        }
    }

    fn finish_encryption(&mut self, keys: BTreeMap<NetworkId, AppliedKeys>, outcome: &Outcome) {
        for (network, applied) in keys {
            if !concerns_network(outcome, &network_key(&network)) {
                self.desired.memberships.mark_applied(&network, applied);
            }
        }
        let used: Vec<NetworkId> = self.desired.networks().into_keys().cloned().collect();
        for network in used.iter().filter(|id| outcome.lost.contains(&network_key(id))) {
            self.desired.memberships.rejoin(network, Incarnation(rand::random()));
            self.dirty.networks.insert(network.clone());
        }
    }

    /// Networks that failed, or the whole node, are tried again after a pause.
    fn schedule_retry(&mut self, covered: &Dirty, outcome: &Outcome) {
        let mut failed = Dirty::default();
        let networks = covered.networks.iter().chain(self.desired.networks().into_keys());
        let networks: BTreeSet<_> = networks.cloned().collect();
        for (subject, error) in &outcome.errors {
            tracing::warn!(%subject, error, "cannot configure the node's network");
            match subject {
                Subject::Host | Subject::Gateway => failed.all |= self.desired.is_any_adopted(),
                Subject::Network(key) => {
                    let concerned = networks.iter().filter(|id| network_key(id) == *key);
                    failed.networks.extend(concerned.cloned());
                }
                Subject::Sandbox(_) => {}
            }
        }
        if failed.is_empty() {
            self.pauses = RETRY.build();
            return;
        }
        let (_, mut waiting) = self.retry.take().unwrap_or_else(|| (Instant::now(), Dirty::default()));
        waiting.append(failed);
        self.retry = Some((Instant::now() + backoff::next(&mut self.pauses), waiting));
    }
}

pub(super) async fn finished(running: &mut Running) -> (Reconciliation, Outcome) {
    let Some((_, work)) = running else { return std::future::pending().await };
    let outcome = work.await;
    let (reconciliation, _) = running.take().expect("it was there before the await");
    (reconciliation, outcome)
}

fn concerns_network(outcome: &Outcome, key: &NetworkKey) -> bool {
    let concerns = |subject: &Subject| match subject {
        Subject::Network(failed) => failed == key,
        Subject::Host => true,
        Subject::Gateway | Subject::Sandbox(_) => false,
    };
    outcome.errors.iter().any(|(subject, _)| concerns(subject))
}

fn concerns_owner(subject: &Subject, owner: Owner) -> bool {
    match subject {
        Subject::Network(key) => owner.has(key.as_str()),
        Subject::Sandbox(key) => owner.has(key.as_str()),
        Subject::Host | Subject::Gateway => true,
    }
}

fn first_error<'a>(mut errors: impl Iterator<Item = &'a (Subject, String)>) -> Option<Error> {
    let (subject, text) = errors.next()?;
    // The error of a change to the kernel names its place already.
    let place = format!("{subject}: ");
    Some(Error::Kernel(format!("{place}{}", text.strip_prefix(&place).unwrap_or(text))))
}

fn sandbox_result(sandbox: &SandboxKey, outcome: &Outcome) -> Result<(), Error> {
    let concerns = |subject: &Subject| matches!(subject, Subject::Sandbox(k) if k == sandbox);
    match outcome.errors.iter().find(|(subject, _)| concerns(subject)) {
        Some((_, text)) => Err(Error::Kernel(text.clone())),
        None => Ok(()),
    }
}
