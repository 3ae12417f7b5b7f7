//! Converts the rules of network policy.

use super::Error;
use super::scalar::parse_each;
use crate::model::Policy;
use crate::wire;

impl TryFrom<Option<wire::Policy>> for Policy {
    type Error = Error;

    fn try_from(policy: Option<wire::Policy>) -> Result<Self, Error> {
        let wire::Policy { rules, audit } = policy.unwrap_or_default();
        Ok(Self { rules: parse_each("rules", rules)?, is_audit: audit })
    }
}

impl From<&Policy> for Option<wire::Policy> {
    fn from(policy: &Policy) -> Self {
        policy.is_set().then(|| wire::Policy {
            rules: policy.rules.iter().map(ToString::to_string).collect(),
            audit: policy.is_audit,
        })
    }
}
