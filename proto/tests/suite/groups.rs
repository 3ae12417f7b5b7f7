//! The rights of a person who is in several groups.

use proptest::prelude::*;
use proto::model::Person;

use crate::arbitrary;

proptest! {
    #[test]
    fn groups_together_allow_nothing_that_none_allows_alone(provider in arbitrary::oidc_provider()) {
        let groups = provider.groups.keys().cloned().collect();
        let person = Person { issuer: provider.issuer.clone(), subject: "1".into(), groups };

        let combined = provider.grant_for(&person);
        prop_assert_eq!(combined.as_ref().map(|it| it.role), provider.groups.values().map(|it| it.role).max());
        let Some(combined) = combined else { return Ok(()) };

        let stacks = provider.groups.values().flat_map(|grant| &grant.stacks);
        for stack in stacks.map(|stack| Some(stack.as_str())).chain([None]) {
            let sources = Vec::from_iter(provider.groups.values().filter(|it| it.role == combined.role && it.covers(stack)));
            prop_assert_eq!(combined.covers(stack), !sources.is_empty());
            if combined.may_exec && combined.covers(stack) {
                prop_assert!(sources.iter().any(|grant| grant.may_exec));
            }
        }
    }
}
