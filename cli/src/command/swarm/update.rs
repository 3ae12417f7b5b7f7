//! `swarm update`: changes the settings of the swarm.

use anyhow::{Result, bail};
use clap::Args;
use proto::wire::{ClusterSpec, KeyRotation};

use super::acme::AcmeChanges;
use super::external_ca::{ExternalCa, read_all};
use super::proxy::ProxyOptions;
use super::settings::Settings;
use super::{cluster, unlock_key};
use crate::client::Client;

#[derive(Debug, Args)]
pub struct Update {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    acme: AcmeChanges,
    #[command(flatten)]
    proxy: ProxyOptions,
    /// External CA that signs certificates instead of the managers:
    /// protocol=cfssl,url=https://...[,cacert=FILE]; repeatable. Replaces all current ones
    #[arg(long, value_name = "SIGNER", conflicts_with = "external_ca_rm")]
    external_ca: Vec<ExternalCa>,
    /// Remove all external CAs, so that the managers sign certificates again
    #[arg(long)]
    external_ca_rm: bool,
}

impl Update {
    pub async fn run(self, client: &Client) -> Result<()> {
        if self.settings.is_empty()
            && self.acme.is_empty()
            && self.proxy.is_empty()
            && self.external_ca.is_empty()
            && !self.external_ca_rm
        {
            bail!("nothing to change: \"swarmctl swarm update --help\" lists the settings");
        }
        let is_locking =
            |spec: &ClusterSpec| spec.encryption_config.is_some_and(|config| config.auto_lock_managers);
        let mut was_locking = false;
        let change = |spec: &mut ClusterSpec| -> Result<()> {
            was_locking = is_locking(spec);
            self.settings.apply(spec);
            self.acme.apply(spec.acme.get_or_insert_default())?;
            self.proxy.apply(spec);
            if self.external_ca_rm || !self.external_ca.is_empty() {
                spec.ca_config.get_or_insert_default().external_cas = read_all(&self.external_ca, &[])?;
            }
            Ok(())
        };
        let cluster = cluster::update(client, KeyRotation::default(), change).await?;
        self.acme.check_stored(&cluster.spec.acme)?;
        self.proxy.check_stored(&cluster.spec.proxy)?;
        try_println!("Swarm updated.")?;
        if cluster.spec.auto_lock_managers && !was_locking {
            try_println!()?;
            unlock_key::print(client, false).await?;
        }
        Ok(())
    }
}
