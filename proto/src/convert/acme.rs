//! Converts the ACME settings.

use std::net::{IpAddr, SocketAddr};

use super::scalar::{each, id, parse};
use super::{Error, Within};
use crate::model::{AcmeConfig, DnsProvider, ExternalAccount, HostName};
use crate::wire;

const DNS_PORT: u16 = 53;

impl TryFrom<wire::AcmeConfig> for AcmeConfig {
    type Error = Error;

    fn try_from(config: wire::AcmeConfig) -> Result<Self, Error> {
        Ok(Self {
            email: config.email,
            directory: config.directory,
            directory_roots: config.directory_roots,
            external_account: config
                .external_account
                .map(account_in)
                .transpose()
                .within("external_account")?,
            dns_providers: each("dns_providers", config.dns_providers, provider_in)?,
        })
    }
}

impl From<AcmeConfig> for wire::AcmeConfig {
    fn from(config: AcmeConfig) -> Self {
        Self {
            email: config.email,
            directory: config.directory,
            directory_roots: config.directory_roots,
            external_account: config.external_account.map(account_out),
            dns_providers: config.dns_providers.into_iter().map(provider_out).collect(),
        }
    }
}

fn account_in(account: wire::ExternalAccount) -> Result<ExternalAccount, Error> {
    Ok(ExternalAccount { key_id: id("key_id", account.key_id)?, secret: id("secret", account.secret)? })
}

fn account_out(ExternalAccount { key_id, secret }: ExternalAccount) -> wire::ExternalAccount {
    wire::ExternalAccount { key_id, secret }
}

fn provider_in(provider: wire::DnsProvider) -> Result<DnsProvider, Error> {
    Ok(DnsProvider {
        name: id("name", provider.name.to_ascii_lowercase())?,
        secret: id("secret", provider.secret)?,
        zones: each("zones", provider.zones, |zone| zone_in(&zone))?,
        resolvers: each("resolvers", provider.resolvers, |resolver| resolver_in(&resolver))?,
    })
}

fn provider_out(DnsProvider { name, secret, zones, resolvers }: DnsProvider) -> wire::DnsProvider {
    wire::DnsProvider { name, secret, zones, resolvers: resolvers.iter().map(ToString::to_string).collect() }
}

fn zone_in(text: &str) -> Result<String, Error> {
    match HostName::parse(text) {
        Ok(zone) if !text.starts_with('*') => Ok(zone.into()),
        _ => Err(Error::invalid("", text, "a domain such as example.com")),
    }
}

fn resolver_in(text: &str) -> Result<SocketAddr, Error> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(SocketAddr::new(address, DNS_PORT)),
        Err(_) => parse("", text, "an IP address, with an optional port"),
    }
}
