//! The swarm's settings for ordering the certificates of routes.

use std::net::SocketAddr;

use super::HostName;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AcmeConfig {
    /// Empty: nothing is ordered.
    pub email: String,
    /// Empty: Let's Encrypt.
    pub directory: String,
    /// PEM. Empty: the managers verify the directory with their machines' roots.
    pub directory_roots: String,
    pub external_account: Option<ExternalAccount>,
    pub dns_providers: Vec<DnsProvider>,
}

impl AcmeConfig {
    /// `None` while ACME is switched off.
    pub fn directory_url(&self) -> Option<&str> {
        const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
        let url = if self.directory.is_empty() { LETS_ENCRYPT } else { &self.directory };
        (!self.email.is_empty()).then_some(url)
    }

    /// The provider with the longest zone that contains `host`, or else the provider without zones.
    pub fn dns_provider(&self, host: &HostName) -> Option<&DnsProvider> {
        let parents = std::iter::successors(Some(host.as_str()), |name| Some(name.split_once('.')?.1));
        let mut by_zone = parents.filter_map(|name| self.dns_providers.iter().find(|it| it.has_zone(name)));
        by_zone.next().or_else(|| self.dns_providers.iter().find(|provider| provider.zones.is_empty()))
    }

    /// The names of the secrets that these settings use.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let account = self.external_account.iter().map(|account| account.secret.as_str());
        account.chain(self.dns_providers.iter().map(|provider| provider.secret.as_str()))
    }
}

/// A customer's account at the CA, to which the ACME account is bound (RFC 8555, section 7.3.4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalAccount {
    pub key_id: String,
    /// The name of a secret with the HMAC key.
    pub secret: String,
}

/// A DNS service at which lego answers DNS-01 challenges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DnsProvider {
    /// lego's code for the provider.
    pub name: String,
    /// The name of a secret with lego's environment variables.
    pub secret: String,
    /// In lower case, without a final dot.
    pub zones: Vec<String>,
    /// Empty: the leader's resolvers.
    pub resolvers: Vec<SocketAddr>,
}

impl DnsProvider {
    fn has_zone(&self, name: &str) -> bool {
        self.zones.iter().any(|zone| zone == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_zone_chooses_the_provider() {
        let dns_providers = [("rest", None), ("shop", Some("shop.test")), ("lan", Some("lan.shop.test"))]
            .map(|(name, zone)| DnsProvider {
                name: name.into(),
                zones: Vec::from_iter(zone.map(String::from)),
                ..DnsProvider::default()
            });
        let config = AcmeConfig { dns_providers: dns_providers.into(), ..AcmeConfig::default() };

        for (host, provider) in [("shop.test", "shop"), ("*.lan.shop.test", "lan"), ("workshop.test", "rest")]
        {
            assert_eq!(config.dns_provider(&host.into()).unwrap().name, provider);
        }
    }
}
