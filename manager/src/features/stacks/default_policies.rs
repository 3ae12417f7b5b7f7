//! Decides the default policies of a stack's networks. Both revisions and `network policy default` set them.
//!
//! Invariant: a default that a revision has set goes with that revision, and the operator's comes back.

use std::collections::{BTreeMap, BTreeSet};

use proto::model::{DefaultPolicy, NetworkSpec, POLICY_OPTION, Stack};
use raft_store::Tables;

use super::history;

#[derive(Default)]
pub(super) struct Plan {
    /// The wanted networks. Each whose default changes names the new one.
    pub networks: Vec<NetworkSpec>,
    /// The next value of [`Stack::replaced_policies`].
    pub replaced: BTreeMap<String, DefaultPolicy>,
    /// The networks that lose a default that was set by hand.
    pub overwritten: BTreeSet<String>,
    pub warnings: Vec<String>,
}

/// It runs before a takeover, whose revision would claim the operator's defaults.
pub(super) fn plan(tables: &Tables, stack_name: &str, wanted: &[NetworkSpec]) -> Plan {
    let stack = tables.stacks().by_name(stack_name);
    let mut plan = Plan::default();
    plan.replaced.extend(stack.iter().flat_map(|stack| stack.replaced_policies.clone()));
    plan.replaced.retain(|name, _| tables.networks().by_name(name).is_some());

    for spec in wanted {
        let name = &spec.annotations.name;
        let mut next = spec.clone();

        if let Some(network) = tables.networks().by_name(name)
            && network.spec.annotations.stack() == Some(stack_name)
        {
            let actual = network.spec.default_policy();
            let declared = stack.and_then(|stack| last_declared(tables, stack, name));
            let policy = plan.decide(name, actual, declared, named_policy(spec));
            if policy != actual {
                next.driver.options.insert(POLICY_OPTION.into(), policy.name().into());
            }
        }
        plan.networks.push(next);
    }
    plan
}

impl Plan {
    /// `declared` is what the last revision has named, and `wanted` what the next one names.
    fn decide(
        &mut self,
        network: &str,
        actual: DefaultPolicy,
        declared: Option<DefaultPolicy>,
        wanted: Option<DefaultPolicy>,
    ) -> DefaultPolicy {
        let replaced = self.replaced.remove(network).unwrap_or_default();
        let of_operator = if declared == Some(actual) { replaced } else { actual };
        if wanted.is_some() && of_operator != DefaultPolicy::Allow {
            self.replaced.insert(network.into(), of_operator);
        }

        let next = wanted.unwrap_or(of_operator);
        if next != actual && actual != declared.unwrap_or_default() {
            self.overwritten.insert(network.into());
        }
        if actual == DefaultPolicy::Deny && next != actual {
            self.warnings.push(format!(
                "network {network} loses a protection (policy): its default changes from deny to {}",
                next.name()
            ));
        }
        next
    }
}

fn last_declared(tables: &Tables, stack: &Stack, name: &str) -> Option<DefaultPolicy> {
    let mut networks = history::revisions(tables, stack).flat_map(|(revision, _)| &revision.spec.networks);
    named_policy(networks.find(|spec| spec.annotations.name == name)?)
}

fn named_policy(spec: &NetworkSpec) -> Option<DefaultPolicy> {
    spec.driver.options.contains_key(POLICY_OPTION).then(|| spec.default_policy())
}
