//! `oidc inspect`: prints the provider's settings.

use anyhow::{Context as _, Result};
use proto::model::OidcProvider;
use proto::oidc::Settings;
use serde_json::json;

use crate::output::format::TextFormat;
use crate::units;

pub fn print(settings: &Settings, format: &TextFormat) -> Result<()> {
    let provider = settings.provider.clone();
    let provider = provider.context("the swarm has no OIDC provider: add one with \"swarmctl oidc set\"")?;
    let provider = OidcProvider::try_from(provider)?;

    let redirect_uris =
        Vec::from_iter(provider.dashboard_urls.iter().map(|url| OidcProvider::redirect_uri(url)));
    let lifetime = units::exact(provider.session_lifetime);
    let scopes = if provider.scopes.is_empty() { "automatic".into() } else { provider.scopes.join(" ") };

    let mut lines = vec![
        format!("Issuer: {}", provider.issuer),
        format!("Client ID: {}", provider.client_id),
        format!("Client Secret: {}", if settings.has_client_secret { "set" } else { "none" }),
        format!("CA: {}", if provider.ca_pem.is_empty() { "system" } else { "custom" }),
        format!("Redirect URIs: {}", redirect_uris.join(" ")),
        format!("Scopes: {scopes}"),
        format!("Name Claim: {}", provider.name_claim.as_deref().unwrap_or("automatic")),
        format!("Groups Claim: {}", provider.groups_claim),
        format!("Session Lifetime: {lifetime}"),
        "Groups:".into(),
    ];
    lines.extend(provider.groups.iter().map(|(group, grant)| format!(" {group}: {grant}")));

    let groups = provider.groups.iter().map(|(group, grant)| {
        json!({ "Name": group, "Role": grant.role.name(), "Stacks": grant.stacks, "Exec": grant.allows_exec() })
    });
    let object = json!({
        "Issuer": provider.issuer,
        "ClientID": provider.client_id,
        "HasClientSecret": settings.has_client_secret,
        "CA": provider.ca_pem,
        "RedirectURIs": redirect_uris,
        "Scopes": provider.scopes,
        "NameClaim": provider.name_claim,
        "GroupsClaim": provider.groups_claim,
        "SessionLifetime": lifetime,
        "Groups": Vec::from_iter(groups),
    });
    format.print(&lines, &object)
}
