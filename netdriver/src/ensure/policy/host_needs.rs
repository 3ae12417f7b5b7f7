//! Tracks why the host needs barriers: its restricted sandboxes, and its networks with a policy. Pure.
//!
//! Most calls of the driver cover only a part of the node, so this knowledge grows from call to call.
//!
//! Invariant: the barriers of an earlier process stay until all sandboxes and networks are known.

use std::collections::BTreeSet;

use crate::desired::{Desired, Mesh, Sandbox};
use crate::ensure::Covered;
use crate::key::NetworkKey;
use crate::policy::egress::Restricted;
use crate::policy::table::Coverage;
use crate::report::{Report, Subject};

#[derive(Debug, Default)]
pub struct HostNeeds {
    pub restricted: Restricted,
    /// The networks that have a policy.
    networks: BTreeSet<NetworkKey>,
    network_coverage: Coverage,
}

impl HostNeeds {
    /// Returns whether missing barriers must be added.
    pub fn has_any_policy(&self) -> bool {
        !self.networks.is_empty() || !self.restricted.sandboxes.is_empty()
    }

    /// Returns whether existing barriers must stay.
    pub fn may_have_a_policy(&self) -> bool {
        self.has_any_policy()
            || self.network_coverage == Coverage::Partial
            || self.restricted.coverage == Coverage::Partial
    }

    pub fn update_sandboxes(&mut self, desired: &Desired, covered: &Covered) {
        for key in &covered.sandboxes {
            if let Some(Sandbox { outbound: true, egress: Some(egress), .. }) = desired.sandboxes.get(key) {
                self.restricted.sandboxes.insert(key.clone(), egress.clone());
            } else {
                self.restricted.sandboxes.remove(key);
            }
        }

        if covered.all && !covered.spares_sandboxes {
            self.restricted.coverage = Coverage::Complete;
        }
    }

    pub fn add_networks(&mut self, desired: &Desired) {
        let networks = desired.networks.keys().filter(|key| has_policy(desired, key));
        self.networks.extend(networks.cloned());
    }

    /// Forgets the networks whose policy this call has removed. One with an error may still have its policy.
    pub fn release_networks(&mut self, desired: &Desired, covered: &Covered, report: &Report) {
        let covers_all = covered.all && !covered.spares_networks && desired.mesh != Mesh::Unknown;
        self.networks.retain(|key| {
            let is_covered = covers_all || covered.networks.contains(key);
            has_policy(desired, key) || !is_covered || has_failed(report, key)
        });

        if covers_all {
            self.network_coverage = Coverage::Complete;
        }
    }
}

fn has_policy(desired: &Desired, network: &NetworkKey) -> bool {
    desired.overlay(network).is_some_and(|overlay| overlay.policy.is_some())
}

fn has_failed(report: &Report, network: &NetworkKey) -> bool {
    report.errors.iter().any(|(subject, _)| matches!(subject, Subject::Network(key) if key == network))
}
