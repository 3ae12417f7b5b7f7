//! The options of `swarm update` for the proxy that serves routes.

use anyhow::{Result, ensure};
use clap::Args;
use proto::model::ProxyConfig;
use proto::wire::{self, ClusterSpec};

#[derive(Debug, Args)]
pub struct ProxyOptions {
    /// Load balancers that must begin each connection to a route with a PROXY header, separated by commas, or none. Replaces all current ones
    #[arg(long, value_name = "SUBNET")]
    proxy_protocol_from: Vec<String>,
    /// Chain and key for the catch-all route, and for names without a certificate
    #[arg(long, value_name = "secret:NAME|none")]
    default_certificate: Option<String>,
}

impl ProxyOptions {
    pub const fn is_empty(&self) -> bool {
        self.proxy_protocol_from.is_empty() && self.default_certificate.is_none()
    }

    pub fn apply(&self, spec: &mut ClusterSpec) {
        if !self.proxy_protocol_from.is_empty() {
            spec.proxy.get_or_insert_default().set_proxy_protocol_from(&self.proxy_protocol_from.join(","));
        }
        if let Some(secret) = &self.default_certificate {
            spec.proxy.get_or_insert_default().set_default_certificate(secret);
        }
    }

    /// Managers of 0.3 drop these settings without an error.
    pub fn check_stored(&self, stored: &ProxyConfig) -> Result<()> {
        let mut wanted = ClusterSpec::default();
        self.apply(&mut wanted);

        let sets_nothing = wanted.proxy.unwrap_or_default() == wire::ProxyConfig::default();
        ensure!(
            sets_nothing || *stored != ProxyConfig::default(),
            "the managers do not know --proxy-protocol-from and --default-certificate: upgrade them first"
        );
        Ok(())
    }
}
