//! The provider through which people sign in, and the rights of its groups. See `docs/internals/oidc.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Grant, Meta, OidcProviderId, Person, Sensitive, Token};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcProvider {
    pub id: OidcProviderId,
    pub meta: Meta,
    pub issuer: String,
    pub client_id: String,
    /// Empty for a public client.
    pub client_secret: Sensitive<String>,
    /// The roots for the provider's certificate. Empty: the machine's roots.
    pub ca_pem: String,
    /// The origins at which people open the dashboard.
    pub dashboard_urls: Vec<String>,
    /// Empty: the usual scopes, as far as the provider has them.
    pub scopes: Vec<String>,
    /// `None`: the first of the usual claims that the provider sends.
    pub name_claim: Option<String>,
    pub groups_claim: String,
    pub session_lifetime: Duration,
    pub groups: BTreeMap<String, Grant>,
}

impl OidcProvider {
    /// The address to which the provider sends a browser back.
    pub fn redirect_uri(dashboard_url: &str) -> String {
        format!("{dashboard_url}/oidc/callback")
    }

    /// The highest role of the person's groups, for the stacks of all groups with that role.
    ///
    /// Invariant: whatever the result allows, one of the groups allows.
    pub fn grant_for(&self, person: &Person) -> Option<Grant> {
        if person.issuer != self.issuer {
            return None;
        }

        let grants = person.groups.iter().filter_map(|group| self.groups.get(group));
        let role = grants.clone().map(|grant| grant.role).max()?;
        let highest = Vec::from_iter(grants.filter(|grant| grant.role == role));
        let may_exec_in = |stack: Option<&str>| highest.iter().any(|it| it.may_exec && it.covers(stack));

        if highest.iter().any(|grant| grant.is_for_whole_swarm()) {
            return Some(Grant { role, stacks: BTreeSet::new(), may_exec: may_exec_in(None) });
        }

        let stacks = BTreeSet::from_iter(highest.iter().flat_map(|grant| &grant.stacks).cloned());
        let may_exec = stacks.iter().all(|stack| may_exec_in(Some(stack)));
        Some(Grant { role, stacks, may_exec })
    }
}

impl Token {
    /// Returns false for a person's session whose rights the provider's settings no longer give.
    pub fn agrees_with(&self, provider: Option<&OidcProvider>) -> bool {
        let Some(person) = &self.person else { return true };
        provider.and_then(|provider| provider.grant_for(person)).is_some_and(|grant| grant == self.grant)
    }
}
