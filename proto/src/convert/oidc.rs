//! Converts the settings of the OIDC provider.

use super::scalar::{duration_or_zero, duration_out, id, meta_in, meta_out, optional_id};
use super::{Error, Within};
use crate::model::{Grant, OidcProvider, Sensitive};
use crate::oidc as wire;

impl TryFrom<wire::Provider> for OidcProvider {
    type Error = Error;

    fn try_from(provider: wire::Provider) -> Result<Self, Error> {
        let groups = provider.groups.into_iter().map(|(name, grant)| Ok((name, Grant::try_from(grant)?)));

        Ok(Self {
            id: id("id", provider.id)?,
            meta: meta_in(provider.meta)?,
            issuer: provider.issuer,
            client_id: provider.client_id,
            client_secret: Sensitive::new(provider.client_secret),
            ca_pem: provider.ca_pem,
            dashboard_urls: provider.dashboard_urls,
            scopes: provider.scopes,
            name_claim: optional_id(provider.name_claim),
            groups_claim: provider.groups_claim,
            session_lifetime: duration_or_zero("session_lifetime", provider.session_lifetime)?,
            groups: groups.collect::<Result<_, Error>>().within("groups")?,
        })
    }
}

impl From<&OidcProvider> for wire::Provider {
    fn from(provider: &OidcProvider) -> Self {
        Self {
            id: provider.id.to_string(),
            meta: meta_out(&provider.meta),
            issuer: provider.issuer.clone(),
            client_id: provider.client_id.clone(),
            client_secret: provider.client_secret.expose().clone(),
            ca_pem: provider.ca_pem.clone(),
            dashboard_urls: provider.dashboard_urls.clone(),
            scopes: provider.scopes.clone(),
            name_claim: provider.name_claim.clone().unwrap_or_default(),
            groups_claim: provider.groups_claim.clone(),
            session_lifetime: duration_out(provider.session_lifetime),
            groups: provider.groups.iter().map(|(name, grant)| (name.clone(), grant.into())).collect(),
        }
    }
}
