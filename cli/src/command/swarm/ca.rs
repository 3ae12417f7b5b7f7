//! `swarm ca`: shows the root certificate, or replaces it and waits until all nodes have the new one.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use proto::model::{Cluster, Node};
use proto::wire::{ClusterSpec, KeyRotation};

use super::cluster;
use super::external_ca::{self, ExternalCa, read};
use crate::client::consistency::ReadOptions;
use crate::client::{Client, resolve};
use crate::progress::interrupt::unless_interrupted;
use crate::units;

/// Time between two requests for the state of the rotation, short enough to show progress smoothly.
const POLL_PERIOD: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub struct Ca {
    /// Replace the root certificate with a new one, or with the one in --ca-cert
    #[arg(long)]
    rotate: bool,
    /// New root certificate (PEM); give its key with --ca-key, or the --external-ca that holds the key
    #[arg(long, value_name = "FILE", requires = "rotate")]
    ca_cert: Option<PathBuf>,
    /// Private key of --ca-cert (PEM, on the curve P-256)
    #[arg(long, value_name = "FILE", requires_all = ["rotate", "ca_cert"])]
    ca_key: Option<PathBuf>,
    /// External CA that signs with the key of the new root: protocol=cfssl,url=https://...[,cacert=FILE]; repeatable [default of cacert: --ca-cert]
    #[arg(long, value_name = "SIGNER", requires = "rotate")]
    external_ca: Vec<ExternalCa>,
    /// Validity period of newly issued node certificates
    #[arg(long, value_name = "DURATION", value_parser = units::duration, requires = "rotate")]
    cert_expiry: Option<Duration>,
    /// Do not wait until all nodes have certificates of the new root
    #[arg(short, long)]
    detach: bool,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl Ca {
    pub async fn run(self, client: &Client) -> Result<()> {
        let reader = client.for_reads_unless(self.rotate, self.read_options);
        let cluster = resolve::cluster(&reader).await?;
        if !self.rotate {
            return print(&cluster);
        }
        if self.ca_cert.is_some() && self.ca_key.is_none() && self.external_ca.is_empty() {
            bail!("--ca-cert: give its key with --ca-key, or the CA that has the key with --external-ca");
        }
        cluster::update(client, KeyRotation::default(), |spec| self.change(spec)).await?;
        if self.detach {
            return Ok(());
        }
        wait_for_rotation(client, self.quiet).await?;
        if self.quiet { Ok(()) } else { print(&resolve::cluster(client).await?) }
    }

    fn change(&self, spec: &mut ClusterSpec) -> Result<()> {
        let ca = spec.ca_config.get_or_insert_default();
        if let Some(expiry) = self.cert_expiry {
            ca.node_cert_expiry = expiry.try_into().ok();
        }
        match &self.ca_cert {
            Some(cert) => ca.signing_ca_cert = read(cert)?,
            None => ca.force_rotate += 1,
        }
        // Managers take an empty certificate for none, and would keep the root.
        if let Some(path) = self.ca_cert.as_ref().filter(|_| ca.signing_ca_cert.is_empty()) {
            bail!("--ca-cert {}: the file is empty", path.display());
        }
        ca.signing_ca_key = self.ca_key.as_deref().map_or_else(|| Ok(Vec::new()), read)?;
        if let Some(path) = self.ca_key.as_ref().filter(|_| ca.signing_ca_key.is_empty()) {
            bail!("--ca-key {}: the file is empty", path.display());
        }
        if !self.external_ca.is_empty() {
            ca.external_cas = external_ca::read_all(&self.external_ca, &ca.signing_ca_cert)?;
        }
        Ok(())
    }
}

/// The present root certificate, or the next one during a rotation.
fn newest_root(cluster: &Cluster) -> &[u8] {
    cluster.root_ca.rotation.as_ref().map_or(&cluster.root_ca.cert, |rotation| &rotation.cert)
}

fn print(cluster: &Cluster) -> Result<()> {
    let certificate = String::from_utf8_lossy(newest_root(cluster));
    certificate.trim().lines().try_for_each(|line| try_println!("{line}"))?;
    Ok(())
}

/// Counts the nodes that have completed the steps of the rotation.
#[derive(Debug, PartialEq, Eq)]
struct RotationProgress {
    total: usize,
    /// Nodes with a certificate of the new root.
    renewed: usize,
    /// Nodes that trust only the new root.
    trusting: usize,
    done: bool,
}

impl RotationProgress {
    fn of(cluster: &Cluster, nodes: &[Node]) -> Self {
        let reported = || nodes.iter().filter_map(|node| node.description.as_ref()?.tls.as_ref());
        let total = nodes.len();
        let Some(rotation) = &cluster.root_ca.rotation else {
            let trusting = reported().filter(|tls| tls.trust_root == cluster.root_ca.cert).count();
            // The leader removes the cross-signed certificates last. Waiting for this write lets a script
            // change the cluster right after the command: the change would fail if the write came between.
            let finished = cluster.root_ca.bridges.is_empty();
            return Self { total, renewed: total, trusting, done: trusting == total && finished };
        };
        // A node reports the public key of its issuer in DER. The issuer's certificate contains the same
        // bytes.
        let new_root = der(&rotation.cert);
        let is_new = |key: &[u8]| !key.is_empty() && new_root.windows(key.len()).any(|part| part == key);
        let renewed = reported().filter(|tls| is_new(&tls.issuer_public_key)).count();
        Self { total, renewed, trusting: 0, done: false }
    }

    fn line(&self) -> String {
        let Self { total, renewed, trusting, .. } = self;
        format!(
            "rotated TLS certificates: {renewed}/{total} nodes, rotated CA certificates: {trusting}/{total} nodes"
        )
    }
}

/// Decodes a PEM block. The result is empty if it is not valid.
fn der(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem);
    let digits: String = text.lines().filter(|line| !line.starts_with("-----")).collect();
    STANDARD.decode(digits).unwrap_or_default()
}

/// Waits until all nodes have changed to the new root. If the user interrupts it, the managers go on with the
/// rotation.
pub async fn wait_for_rotation(client: &Client, quiet: bool) -> Result<()> {
    let goes_on =
        "The managers continue with the change to the new root; \"swarmctl info\" shows when it is complete.";
    unless_interrupted(Box::pin(watch_rotation(client, quiet)), goes_on.into()).await
}

async fn watch_rotation(client: &Client, quiet: bool) -> Result<()> {
    let mut last = String::new();
    loop {
        let cluster = resolve::cluster(client).await?;
        let progress = RotationProgress::of(&cluster, &resolve::nodes(client).await?);
        if !quiet && progress.line() != last {
            last = progress.line();
            writeln!(std::io::stderr(), "{last}")?;
        }
        if progress.done {
            return Ok(());
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pem_block_is_decoded() {
        assert_eq!(der(b"-----BEGIN X-----\nAQID\n-----END X-----\n"), [1, 2, 3]);
        assert!(der(b"text").is_empty() || der(b"?").is_empty());
    }
}
