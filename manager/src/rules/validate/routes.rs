//! Checks the routes of one service, and the swarm's ACME settings.

use std::collections::BTreeSet;

use proto::model::{AcmeConfig, DnsProvider, NetworkMode, ProxyConfig, Route, ServiceSpec};

use super::limits;
use crate::error::Error;

pub(super) fn check(spec: &ServiceSpec) -> Result<(), Error> {
    limits::count("spec.routes", spec.routes.len())?;
    let mut locations = BTreeSet::new();
    for route in &spec.routes {
        if spec.task.network_mode != NetworkMode::Attached {
            return Err(refusal(
                route,
                "a route needs a task with its own network, not --network host or none",
            ));
        }
        if !locations.insert(route.location()) {
            return Err(refusal(route, "give each host name and path once"));
        }
    }
    Ok(())
}

pub(super) fn check_proxy(config: &ProxyConfig, is_new_swarm: bool) -> Result<(), Error> {
    const SENDERS: &str = "spec.proxy.proxy_protocol_from";

    limits::count(SENDERS, config.proxy_protocol_from.len())?;
    if let Some(all) = config.proxy_protocol_from.iter().find(|subnet| subnet.prefix_len() == 0) {
        return Err(Error::invalid(
            SENDERS,
            all,
            "any client could claim any address: name only your load balancers",
        ));
    }

    match &config.default_certificate {
        Some(name) if is_new_swarm => Err(Error::invalid(
            "spec.proxy.default_certificate",
            name,
            "a new swarm has no secrets: set it afterwards",
        )),
        _ => Ok(()),
    }
}

/// The error about one route.
pub fn refusal(route: &Route, remedy: impl Into<String>) -> Error {
    Error::invalid("spec.routes", route.redacted(), remedy)
}

pub(super) fn check_acme(config: &AcmeConfig) -> Result<(), Error> {
    let AcmeConfig { email, directory, directory_roots, external_account, dns_providers } = config;
    if let Some(account) = external_account {
        limits::length("spec.acme.external_account.key_id", &account.key_id)?;
    }
    check_dns_providers(dns_providers)?;

    limits::length("spec.acme.email", email)?;
    limits::length("spec.acme.directory", directory)?;
    let is_address =
        email.split_once('@').is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'))
            && email.bytes().all(|byte| byte.is_ascii_graphic() && !b",:<>?".contains(&byte));
    if !email.is_empty() && !is_address {
        return Err(Error::invalid(
            "spec.acme.email",
            email,
            "one address such as ops@example.com is needed",
        ));
    }
    if !directory.is_empty()
        && !directory.parse::<http::Uri>().is_ok_and(|url| url.scheme_str() == Some("https"))
    {
        return Err(Error::invalid(
            "spec.acme.directory",
            directory,
            "a URL that begins with https:// is needed",
        ));
    }
    let has_root = reqwest::Certificate::from_pem_bundle(directory_roots.as_bytes())
        .is_ok_and(|roots| !roots.is_empty());
    if !directory_roots.is_empty() && (!has_root || directory_roots.contains("PRIVATE KEY")) {
        let reason = "expected certificates in PEM, and no key".into();
        return Err(Error::Refused { field: "spec.acme.directory_roots".into(), reason });
    }
    Ok(())
}

fn check_dns_providers(providers: &[DnsProvider]) -> Result<(), Error> {
    const FIELD: &str = "spec.acme.dns_providers";
    limits::count(FIELD, providers.iter().map(|it| 1 + it.zones.len() + it.resolvers.len()).sum())?;

    let mut zones = BTreeSet::new();
    for DnsProvider { name, zones: own, .. } in providers {
        limits::length(FIELD, name)?;
        // The provider "manual" waits for a person at a terminal.
        if name == "manual" || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(Error::invalid(FIELD, name, "an automatic provider from \"lego dnshelp\" is needed"));
        }
        if let Some(zone) = own.iter().find(|zone| !zones.insert(zone.as_str())) {
            return Err(Error::invalid(FIELD, zone, "a zone can have only one provider"));
        }
    }

    match providers.iter().filter(|provider| provider.zones.is_empty()).nth(1) {
        Some(second) => Err(Error::invalid(FIELD, &second.name, "only one provider can be without a zone")),
        None => Ok(()),
    }
}
