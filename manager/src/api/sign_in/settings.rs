//! Checks an admin's settings for the provider, and merges them with the stored ones.
//!
//! Invariant: a client secret is sent only to the issuer for which the admin has given it.

use std::ops::RangeInclusive;
use std::time::Duration;

use oidc::Registration;
use proto::model::{OidcProvider, Sensitive};
use proto::oidc::SetRequest;
use proto::{convert, units};
use reqwest::{Certificate, Url};

use crate::api::accounts::tokens::SESSION_LIFETIME;
use crate::error::Error;
use crate::rules::validate::limits;

const ID: &str = "default";
const METADATA_PATH: &str = "/.well-known/openid-configuration";
const LIFETIMES: RangeInclusive<Duration> = Duration::from_mins(1)..=Duration::from_hours(7 * 24);
const MAX_NAME_BYTES: usize = 256;
const MAX_SECRET_BYTES: usize = 4096;
const MAX_CA_BYTES: usize = 64 << 10;

/// Reads the provider's metadata and keys, for a sign-in at `dashboard_url`.
pub(super) async fn discover(
    settings: &OidcProvider,
    dashboard_url: &str,
) -> Result<oidc::Provider, oidc::Error> {
    let registration = Registration {
        issuer: &settings.issuer,
        client_id: &settings.client_id,
        client_secret: settings.client_secret.expose(),
        redirect_uri: &OidcProvider::redirect_uri(dashboard_url),
        ca_pem: &settings.ca_pem,
    };
    oidc::Provider::discover(registration).await
}

/// Checks that the provider works. Returns the issuer as the provider spells it, with or without a final slash.
pub(super) async fn confirm_issuer(settings: &OidcProvider) -> Result<String, oidc::Error> {
    let dashboard_url = settings.dashboard_urls.first().map_or("", String::as_str);
    let as_given = match discover(settings, dashboard_url).await {
        Err(error @ oidc::Error::Metadata(_)) => error,
        result => return result.map(|_| settings.issuer.clone()),
    };

    let issuer =
        settings.issuer.strip_suffix('/').map_or_else(|| format!("{}/", settings.issuer), String::from);
    match discover(&OidcProvider { issuer: issuer.clone(), ..settings.clone() }, dashboard_url).await {
        Err(oidc::Error::Metadata(_)) => Err(as_given),
        result => result.map(|_| issuer),
    }
}

pub(super) fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

pub(super) fn merge(stored: Option<&OidcProvider>, request: &SetRequest) -> Result<OidcProvider, Error> {
    let mut settings = match stored {
        Some(stored) => stored.clone(),
        None => initial(request)?,
    };

    merge_client(&mut settings, request)?;
    merge_claims(&mut settings, request)?;

    if !request.dashboard_urls.is_empty() {
        limits::count("dashboard_urls", request.dashboard_urls.len())?;
        settings.dashboard_urls =
            request.dashboard_urls.iter().map(|url| origin(url)).collect::<Result<_, _>>()?;
    }

    if let Some(lifetime) = convert::duration("session_lifetime", request.session_lifetime)? {
        if !LIFETIMES.contains(&lifetime) {
            let remedy = "it must be between 1 minute and 7 days";
            return Err(Error::invalid("session_lifetime", units::duration(lifetime), remedy));
        }
        settings.session_lifetime = lifetime;
    }
    Ok(settings)
}

/// Checks a name that the provider has chosen, which may contain spaces and slashes.
pub(super) fn name(field: &str, name: &str) -> Result<String, Error> {
    limits::size(field, name.len(), MAX_NAME_BYTES)?;

    let trimmed = name.trim();
    if trimmed.is_empty() || trimmed.contains(char::is_control) {
        return Err(Error::invalid(field, name, "it must be one line of text, spelled as at the provider"));
    }
    Ok(trimmed.into())
}

fn initial(request: &SetRequest) -> Result<OidcProvider, Error> {
    if request.issuer.is_none() || request.client_id.is_none() || request.dashboard_urls.is_empty() {
        let remedy = "the swarm has no OIDC provider yet: give --issuer, --client-id and --dashboard-url";
        return Err(Error::Precondition(remedy.into()));
    }

    Ok(OidcProvider {
        id: ID.into(),
        meta: Default::default(),
        issuer: String::new(),
        client_id: String::new(),
        client_secret: Sensitive::new(String::new()),
        ca_pem: String::new(),
        dashboard_urls: Vec::new(),
        scopes: Vec::new(),
        name_claim: None,
        groups_claim: "groups".into(),
        session_lifetime: SESSION_LIFETIME,
        groups: Default::default(),
    })
}

fn merge_client(settings: &mut OidcProvider, request: &SetRequest) -> Result<(), Error> {
    let issuer = request.issuer.as_deref().map(issuer).transpose()?;
    let issuer = issuer.filter(|new| !is_same_issuer(new, &settings.issuer));
    let client_id = request.client_id.as_deref().map(|id| name("client_id", id)).transpose()?;
    let client_id = client_id.filter(|new| *new != settings.client_id);

    limits::size("client_secret", request.client_secret.len(), MAX_SECRET_BYTES)?;
    let has_secret = !request.client_secret.is_empty();
    if has_secret && request.is_public {
        return Err(refused("client_secret", "a public client has no secret"));
    }
    if has_secret || request.is_public {
        settings.client_secret = Sensitive::new(request.client_secret.clone());
    } else if issuer.is_some() || client_id.is_some() {
        let reason = "a new issuer or client id needs its secret, or --public-client if it has none";
        return Err(refused("client_secret", reason));
    }

    if let Some(issuer) = issuer {
        settings.issuer = issuer;
    }
    if let Some(client_id) = client_id {
        settings.client_id = client_id;
    }
    if let Some(pem) = &request.ca_pem {
        settings.ca_pem = roots(pem)?;
    }
    Ok(())
}

fn merge_claims(settings: &mut OidcProvider, request: &SetRequest) -> Result<(), Error> {
    if !request.scopes.is_empty() {
        limits::count("scopes", request.scopes.len())?;
        settings.scopes =
            request.scopes.iter().map(|scope| name("scopes", scope)).collect::<Result<_, _>>()?;
    }

    match request.name_claim.as_deref() {
        Some("") => settings.name_claim = None,
        Some(claim) => settings.name_claim = Some(name("name_claim", claim)?),
        None => {}
    }
    if let Some(claim) = &request.groups_claim {
        settings.groups_claim = name("groups_claim", claim)?;
    }
    Ok(())
}

/// Keeps the spelling, because an ID token must name its issuer with exactly these characters.
fn issuer(text: &str) -> Result<String, Error> {
    let issuer = text.trim().trim_end_matches(METADATA_PATH);
    secure_url("issuer", issuer)?;
    Ok(issuer.into())
}

/// Spells the URL as browsers spell an origin. It also accepts the whole redirect URI.
fn origin(text: &str) -> Result<String, Error> {
    let url = secure_url("dashboard_urls", text)?;
    let origin = url.origin().ascii_serialization();

    if url.path() != "/" && url.as_str() != OidcProvider::redirect_uri(&origin) {
        return Err(Error::invalid(
            "dashboard_urls",
            text,
            format!("the dashboard has no path: use {origin}"),
        ));
    }
    Ok(origin)
}

fn secure_url(field: &str, text: &str) -> Result<Url, Error> {
    limits::length(field, text)?;
    let Some(url) = Url::parse(text).ok().filter(oidc::is_secure) else {
        return Err(Error::invalid(
            field,
            text,
            "it must begin with https://, or http:// on a loopback address",
        ));
    };

    let has_login = !url.username().is_empty() || url.password().is_some();
    if has_login || url.query().is_some() || url.fragment().is_some() {
        return Err(refused(field, "it must have no login, query or fragment"));
    }
    Ok(url)
}

fn roots(pem: &str) -> Result<String, Error> {
    limits::size("ca_pem", pem.len(), MAX_CA_BYTES)?;

    let has_certificates = Certificate::from_pem_bundle(pem.as_bytes()).is_ok_and(|found| !found.is_empty());
    if pem.contains("PRIVATE KEY") || !(has_certificates || pem.is_empty()) {
        return Err(refused("ca_pem", "it must contain certificates in PEM, and no private key"));
    }
    Ok(pem.into())
}

fn refused(field: &str, reason: &str) -> Error {
    Error::Refused { field: field.into(), reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored() -> OidcProvider {
        let request = SetRequest {
            issuer: Some(format!("https://id.test/realm{METADATA_PATH}")),
            client_id: Some("swarm".into()),
            client_secret: "hunter2".into(),
            dashboard_urls: vec![
                "HTTPS://Swarm.Test:443/".into(),
                "http://localhost:2378/oidc/callback".into(),
            ],
            ..SetRequest::default()
        };
        merge(None, &request).unwrap()
    }

    #[test]
    fn urls_are_accepted_as_people_copy_them() {
        assert_eq!(stored().issuer, "https://id.test/realm");
        assert_eq!(stored().dashboard_urls, ["https://swarm.test", "http://localhost:2378"]);
    }

    #[tokio::test]
    async fn the_final_slash_of_the_issuer_is_the_providers() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let provider = oidc::fake::FakeProvider::start().await;
        let spellings = [provider.issuer.clone(), format!("{}/", provider.issuer)];

        for own in &spellings {
            provider.set(METADATA_PATH, &serde_json::json!({ "issuer": own }));
            for issuer in spellings.clone() {
                assert_eq!(confirm_issuer(&OidcProvider { issuer, ..stored() }).await.unwrap(), *own);
            }
        }
    }

    #[test]
    fn a_change_keeps_the_other_settings() {
        let request = SetRequest {
            issuer: Some(stored().issuer),
            groups_claim: Some("roles".into()),
            ..SetRequest::default()
        };
        assert_eq!(
            merge(Some(&stored()), &request),
            Ok(OidcProvider { groups_claim: "roles".into(), ..stored() })
        );
    }

    #[test]
    fn a_refusal_names_its_field() {
        type Change = fn(&mut SetRequest);
        let cases: [(&str, Change); 9] = [
            ("client_secret", |it| it.issuer = Some("https://other.test".into())),
            ("client_secret", |it| it.client_id = Some("other".into())),
            ("issuer", |it| it.issuer = Some("http://id.test".into())),
            ("issuer", |it| it.issuer = Some("https://ada:hunter2@id.test".into())),
            ("dashboard_urls", |it| it.dashboard_urls = vec!["swarm.test:2378".into()]),
            ("dashboard_urls", |it| it.dashboard_urls = vec!["https://swarm.test/nodes".into()]),
            ("ca_pem", |it| it.ca_pem = Some("hunter2".into())),
            ("groups_claim", |it| it.groups_claim = Some(" ".into())),
            ("session_lifetime", |it| it.session_lifetime = Some(Default::default())),
        ];

        for (field, change) in cases {
            let mut request = SetRequest::default();
            change(&mut request);

            let error = merge(Some(&stored()), &request).unwrap_err();
            assert_eq!(error.field().unwrap().field, field);
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
