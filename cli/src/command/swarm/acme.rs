//! The ACME options of `swarm update` that name a secret. `swarm init` lacks them, because no secret exists yet.

use anyhow::{Result, ensure};
use clap::Args;
use proto::model;
use proto::wire::{AcmeConfig, DnsProvider, ExternalAccount};

use crate::input::csv;

const PROVIDER_SYNTAX: &str = "provider=NAME,secret=SECRET[,zone=DOMAIN][,resolver=IP[:PORT]]";
const ACCOUNT_SYNTAX: &str = "kid=ID,secret=SECRET";

#[derive(Debug, Default, Args)]
pub struct AcmeChanges {
    /// DNS provider of lego for routes with tls=acme-dns, and a secret with its environment variables:
    /// provider=NAME,secret=SECRET[,zone=DOMAIN][,resolver=IP]; repeatable
    #[arg(long, value_name = "PROVIDER", value_parser = provider)]
    acme_dns_add: Vec<DnsProvider>,
    /// Remove a DNS provider, or one of its zones; repeatable
    #[arg(long, value_name = "NAME|ZONE")]
    acme_dns_rm: Vec<String>,
    /// External account at the CA, and a secret with its HMAC key: kid=ID,secret=SECRET
    #[arg(long, value_name = "ACCOUNT", value_parser = account, conflicts_with = "acme_eab_rm")]
    acme_eab: Option<ExternalAccount>,
    /// Remove the external account from the settings; an ACME account that is bound to it stays in use
    #[arg(long)]
    acme_eab_rm: bool,
}

impl AcmeChanges {
    pub const fn is_empty(&self) -> bool {
        !self.adds_something() && self.acme_dns_rm.is_empty() && !self.acme_eab_rm
    }

    const fn adds_something(&self) -> bool {
        !self.acme_dns_add.is_empty() || self.acme_eab.is_some()
    }

    pub fn apply(&self, config: &mut AcmeConfig) -> Result<()> {
        if self.acme_eab_rm || self.acme_eab.is_some() {
            config.external_account.clone_from(&self.acme_eab);
        }

        let providers = &mut config.dns_providers;
        for name in self.acme_dns_rm.iter().map(|name| normalized(name)) {
            ensure!(
                providers.iter().any(|provider| provider.name == name || provider.zones.contains(&name)),
                "--acme-dns-rm: {name:?} is neither a DNS provider nor a zone: \"swarmctl info\" lists them"
            );
            providers.retain(|provider| provider.name != name);
            remove_zones(providers, &[name]);
        }

        for added in &self.acme_dns_add {
            if added.zones.is_empty() {
                providers.retain(|provider| !provider.zones.is_empty());
            }
            remove_zones(providers, &added.zones);
        }
        providers.extend_from_slice(&self.acme_dns_add);
        Ok(())
    }

    /// A manager of an earlier release drops these settings without an error.
    pub fn check_stored(&self, stored: &model::AcmeConfig) -> Result<()> {
        ensure!(
            !self.adds_something() || stored.secrets().next().is_some(),
            "the manager runs a version without --acme-dns-add and --acme-eab: upgrade it first"
        );
        Ok(())
    }
}

/// A provider goes with its last zone, since it would otherwise answer for all names.
fn remove_zones(providers: &mut Vec<DnsProvider>, zones: &[String]) {
    providers.retain_mut(|provider| {
        let is_for_all = provider.zones.is_empty();
        provider.zones.retain(|zone| !zones.contains(zone));
        is_for_all || !provider.zones.is_empty()
    });
}

fn normalized(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

fn provider(text: &str) -> Result<DnsProvider, String> {
    let mut provider = DnsProvider::default();
    for (key, value) in pairs(text, PROVIDER_SYNTAX)? {
        match key.as_str() {
            "provider" if provider.name.is_empty() => provider.name = value,
            "secret" if provider.secret.is_empty() => provider.secret = value,
            "zone" => provider.zones.push(normalized(&value)),
            "resolver" => provider.resolvers.push(value),
            _ => return Err(format!("{key:?} is unknown or repeated: expected {PROVIDER_SYNTAX}")),
        }
    }

    let is_complete = !provider.name.is_empty() && !provider.secret.is_empty();
    is_complete.then_some(provider).ok_or_else(|| format!("expected {PROVIDER_SYNTAX}"))
}

fn account(text: &str) -> Result<ExternalAccount, String> {
    let mut account = ExternalAccount::default();
    for (key, value) in pairs(text, ACCOUNT_SYNTAX)? {
        match key.as_str() {
            "kid" if account.key_id.is_empty() => account.key_id = value,
            "secret" if account.secret.is_empty() => account.secret = value,
            _ => return Err(format!("{key:?} is unknown or repeated: expected {ACCOUNT_SYNTAX}")),
        }
    }

    let is_complete = !account.key_id.is_empty() && !account.secret.is_empty();
    is_complete.then_some(account).ok_or_else(|| format!("expected {ACCOUNT_SYNTAX}"))
}

fn pairs(text: &str, syntax: &str) -> Result<Vec<(String, String)>, String> {
    let mut pairs = Vec::new();
    for field in csv::fields(text)? {
        let (key, value) = field.split_once('=').ok_or_else(|| format!("expected {syntax}"))?;
        pairs.push((key.trim().to_ascii_lowercase(), value.trim().to_owned()));
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn providers(texts: &[&str]) -> Vec<DnsProvider> {
        texts.iter().map(|text| provider(&format!("secret=dns,provider={text}")).unwrap()).collect()
    }

    #[test]
    fn an_added_provider_takes_over_its_zones_and_no_provider_gains_names() {
        let mut config = AcmeConfig {
            dns_providers: providers(&["ovh", "pdns,zone=a.test,zone=b.test", "inwx,zone=c.test"]),
            ..AcmeConfig::default()
        };
        let changes = AcmeChanges {
            acme_dns_add: providers(&["desec", "hetzner, Zone=A.test."]),
            acme_dns_rm: vec!["c.test".into()],
            ..AcmeChanges::default()
        };

        changes.apply(&mut config).unwrap();
        assert_eq!(config.dns_providers, providers(&["pdns,zone=b.test", "desec", "hetzner,zone=a.test"]));
        assert!(changes.apply(&mut config).unwrap_err().to_string().contains("c.test"));
    }
}
