//! Plans the steps that bring a policy table to its desired contents. Pure.
//!
//! Chains and elements cannot share a transaction, so packets meet the table between the steps.
//!
//! Invariant: a base chain never filters without its elements, so a policy never drops what it allows.

use super::table::{Coverage, Delta, PolicyTable};
use crate::kernel::nf_tables::Elements;
use crate::kernel::nfnetlink::Message;
use crate::kernel::nft::ChainComments;

/// The known state of the table in the kernel.
#[derive(Default)]
pub enum Found {
    #[default]
    Missing,
    Read {
        chains: ChainComments,
        elements: Elements,
    },
    /// The table is as the driver left it, so only `delta` has to be compared.
    Cached {
        chains: ChainComments,
        delta: Delta,
    },
}

pub struct Plan {
    /// Step 1: the script that writes the sets, and the chains to which elements lead.
    pub before_elements: Option<String>,
    /// Step 2: the transaction that changes the elements and removes unused chains.
    pub messages: Vec<Message>,
    /// Step 3: the script that writes the base chains which had to wait for their elements.
    pub after_elements: Option<String>,
    /// The table's chains after all steps.
    pub chains: ChainComments,
    /// The number of chains and elements that change. Removing an unused chain does not count as a repair.
    pub changes: usize,
}

pub fn plan<T: PolicyTable>(desired: &T, found: Found) -> Plan {
    let table = T::TABLE.for_netlink();
    let chain_coverage = match found {
        Found::Missing | Found::Read { .. } => desired.coverage(),
        // Elements outside of the delta may lead to any chain.
        Found::Cached { .. } => Coverage::Partial,
    };
    let (mut chains, mut elements, wanted) = match found {
        Found::Missing => (ChainComments::new(), Elements::new(), desired.contents()),
        Found::Read { chains, elements } => (chains, elements, desired.contents()),
        Found::Cached { chains, delta } => (chains, delta.before.elements, delta.after),
    };

    if desired.coverage() == Coverage::Partial {
        elements.retain(|key, _| wanted.elements.contains_key(key));
    }
    let mut messages = table.change_elements(&elements, &wanted.elements);

    // If all elements go, the base chains change first, since the old ones would drop every frame.
    let base_chains_wait = !messages.is_empty() && !wanted.elements.is_empty();
    let (late, early): (Vec<_>, Vec<_>) =
        wanted.chains.iter().partition(|(_, chain)| base_chains_wait && chain.hook.is_some());
    let (early_script, early_changes) = T::TABLE.change_chains(&wanted.sets, early, &mut chains);
    let (late_script, late_changes) = T::TABLE.change_chains("", late, &mut chains);
    let changes = early_changes + messages.len() + late_changes;

    if chain_coverage == Coverage::Complete {
        let unused: ChainComments =
            chains.extract_if(.., |name, _| !wanted.chains.contains_key(name)).collect();
        // They may jump to each other, and the kernel deletes no chain to which a rule still leads.
        messages.extend(unused.keys().map(|name| table.flush_chain(name)));
        messages.extend(unused.keys().map(|name| table.delete_chain(name)));
    }

    Plan {
        before_elements: (early_changes > 0).then_some(early_script),
        messages,
        after_elements: (late_changes > 0).then_some(late_script),
        chains,
        changes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::desired::{Member, NetworkPolicy, Tag};
    use crate::policy::egress::Restricted;
    use crate::policy::inbound::Inbound;

    fn enforcing(endpoint: &str) -> Inbound {
        let member = Member { tag: Tag::of(endpoint), addresses: vec![[10, 0, 0, 2].into()], guard: None };
        Inbound::Enforcing(NetworkPolicy::unit("db".into(), member))
    }

    fn written(table: &impl PolicyTable) -> Found {
        Found::Read { chains: plan(table, Found::Missing).chains, elements: table.contents().elements }
    }

    #[test]
    fn a_new_policy_filters_only_once_its_elements_exist() {
        let plan = plan(&enforcing("db"), written(&Inbound::Recording));
        assert!(!plan.before_elements.unwrap().contains("hook"));
        assert!(plan.after_elements.unwrap().contains("hook forward"));
    }

    #[test]
    fn a_removed_policy_stops_filtering_before_its_elements_go() {
        let plan = plan(&Inbound::Recording, written(&enforcing("db")));
        assert!(plan.before_elements.unwrap().contains("hook forward"));
        assert_eq!(plan.after_elements, None);
        assert_eq!(Vec::from_iter(plan.chains.keys()), ["contact", "datagram", "forward"]);
    }

    #[test]
    fn a_changed_member_needs_no_script_and_keeps_all_chains() {
        let old = enforcing("old");
        let new = enforcing("new");
        let chains = plan(&old, Found::Missing).chains;
        let delta = new.changes_since(&old).unwrap();

        let plan = plan(&new, Found::Cached { chains: chains.clone(), delta });
        assert_eq!(plan.before_elements.or(plan.after_elements), None);
        assert_eq!(plan.messages.len(), 2, "one tag replaces the other");
        assert_eq!(plan.chains, chains);
    }

    #[test]
    fn a_sandbox_stays_restricted_until_all_sandboxes_are_known() {
        let mut earlier = Restricted::default();
        earlier.sandboxes.insert("db".into(), Default::default());
        let without_db =
            |coverage| plan(&Restricted { coverage, ..Restricted::default() }, written(&earlier));

        assert!(without_db(Coverage::Partial).messages.is_empty());
        assert_eq!(without_db(Coverage::Complete).changes, 1);
    }
}
