//! Keeps the filters that drop cleartext packets of encrypted networks in step with the networks: the nftables table, and the
//! filter on the host's devices.
//!
//! A network is in the table before its VXLAN device is created, and until the device is gone; so are its IPsec
//! associations. The networks in the table are cached between calls. They are read from the kernel when the driver opens.
//! The table is compared with the kernel then, when the kernel reports a change, and by each call that covers the whole
//! node.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::Mutex;

use super::{device_filter, ipsec};
use crate::config::Config;
use crate::desired::{Desired, Overlay};
use crate::driver::encryption_filter::{self, EncryptedNetworks, TABLE};
use crate::error::Error;
use crate::kernel::nft;
use crate::key::Netns;
use crate::namespaces::Namespaces;
use crate::namespaces::handle::NetnsHandles;
use crate::plan::{Action, Change};
use crate::report::{Outcome, Report, Subject};

/// The table that drops cleartext packets of encrypted networks.
#[derive(Debug, Default)]
pub struct EncryptionFilterCache {
    /// `None`: not read from the kernel yet.
    pub networks: Option<EncryptedNetworks>,
    /// The table as `nft` printed it after it was set, without counters.
    pub listing: Option<String>,
    /// True if it was logged that a device cannot have the filter.
    pub is_device_reported: bool,
    /// True if the filter was removed that an earlier process may have left on devices.
    pub are_leftovers_removed: bool,
}

#[derive(Debug)]
pub struct EncryptionFilter {
    pub(crate) config: Arc<Config>,
    pub(crate) namespaces: Arc<Namespaces>,
    pub(crate) cache: Mutex<EncryptionFilterCache>,
    /// The features for encrypted networks that the kernel lacks; empty if it has all of them.
    pub(crate) missing: String,
}

impl EncryptionFilter {
    pub(crate) fn require_encryption(&self) -> Result<(), Error> {
        match self.missing.is_empty() {
            true => Ok(()),
            false => Err(Error::EncryptionUnsupported { missing: self.missing.clone() }),
        }
    }

    /// Adds all encrypted networks that exist to the table, before anything else is done for one of them. Some are
    /// missing if others removed the table while no process watched it.
    pub(crate) async fn complete_encryption_filter(&self, desired: &Desired) -> Report {
        if !self.missing.is_empty() {
            return Report::default();
        }
        Report::new(&Subject::Host, self.try_complete_encryption_filter(desired).await)
    }

    async fn try_complete_encryption_filter(&self, desired: &Desired) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        let mut networks = self.encrypted_networks(&mut cache).await?;
        let encrypted = desired
            .networks
            .keys()
            .filter_map(|key| Some((key, desired.overlay(key)?)))
            .filter(|(_, overlay)| overlay.encryption.is_some());
        let missing = encrypted.filter(|(key, overlay)| {
            let file = || self.config.netns_path(&Netns::Network((*key).clone()));
            !networks.contains_key(&overlay.vni) && file().is_some_and(|file| file.exists())
        });
        let missing: EncryptedNetworks = missing.map(|(_, overlay)| (overlay.vni, overlay.port)).collect();
        let mut outcome = Outcome::default();
        if !missing.is_empty() {
            networks.extend(missing);
            outcome.changes.push(self.set_encryption_filter(&mut cache, networks).await?);
        }
        Ok(outcome)
    }

    /// Drops the network's cleartext packets from now on. Returns the change, if there was one.
    pub(crate) async fn add_to_encryption_filter(&self, overlay: &Overlay) -> Result<Option<Action>, Error> {
        let mut cache = self.cache.lock().await;
        let mut networks = self.encrypted_networks(&mut cache).await?;
        if networks.insert(overlay.vni, overlay.port) == Some(overlay.port) {
            return Ok(None);
        }
        self.set_encryption_filter(&mut cache, networks).await.map(Some)
    }

    /// Removes the associations, policies and rules of a network that is gone, if it was encrypted.
    pub(crate) async fn remove_encryption(&self, vni: u32) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        let mut networks = self.encrypted_networks(&mut cache).await?;
        if networks.remove(&vni).is_none() {
            return Ok(Outcome::default());
        }
        let mut outcome = ipsec::remove(&mut self.namespaces.handles().await, |owner| owner == vni).await?;
        outcome.changes.push(self.set_encryption_filter(&mut cache, networks).await?);
        Ok(outcome)
    }

    /// Compares the table with the kernel, and removes what belongs to no network. With `keep_all`, all networks stay in
    /// the table, since `desired` may lack some that exist.
    pub(crate) async fn audit_encryption_filter(&self, desired: &Desired, keep_all: bool) -> Report {
        Report::new(&Subject::Host, self.try_audit_encryption_filter(desired, keep_all).await)
    }

    async fn try_audit_encryption_filter(&self, desired: &Desired, keep_all: bool) -> Result<Outcome, Error> {
        // A kernel that cannot encrypt has no encrypted network.
        let can_encrypt = self.missing.is_empty();
        let encrypted = desired.overlays().filter(|net| can_encrypt && net.encryption.is_some());
        let mut wanted: EncryptedNetworks = encrypted.map(|overlay| (overlay.vni, overlay.port)).collect();
        let mut cache = self.cache.lock().await;
        let current = self.encrypted_networks(&mut cache).await?;
        if current.is_empty() && wanted.is_empty() {
            // A filter that an earlier process left on a device would hold back a later network with the same VNI.
            if can_encrypt && !std::mem::replace(&mut cache.are_leftovers_removed, true) {
                let mut handles = self.namespaces.handles().await;
                device_filter::apply(&mut handles, &wanted, &mut cache.is_device_reported).await;
            }
            return Ok(Outcome::default());
        }
        if keep_all {
            wanted.extend(current);
        }
        let owners: BTreeSet<u32> = wanted.keys().copied().collect();
        let mut outcome =
            ipsec::remove(&mut self.namespaces.handles().await, |owner| !owners.contains(&owner)).await?;
        outcome.append(self.ensure_encryption_filter(&mut cache, wanted).await?);
        Ok(outcome)
    }

    /// Restores what other programs removed, or loaded again from a ruleset that they had saved. Also replaces the table
    /// of an earlier release.
    pub(crate) async fn restore_encryption_filter(&self) -> Result<Outcome, Error> {
        let mut cache = self.cache.lock().await;
        let networks = self.encrypted_networks(&mut cache).await?;
        let result = self.ensure_encryption_filter(&mut cache, networks.clone()).await;
        // After an error, the next change that the kernel reports leads here again.
        cache.networks = Some(networks);
        result
    }

    /// Compares the table and the filter on devices with the kernel, and sets them if they differ.
    async fn ensure_encryption_filter(
        &self,
        cache: &mut EncryptionFilterCache,
        wanted: EncryptedNetworks,
    ) -> Result<Outcome, Error> {
        let mut handles = self.namespaces.handles().await;
        let listing = list(&mut handles).await?;
        let is_current = match &listing {
            Some(listing) => {
                let chains = encryption_filter::chains(&wanted);
                cache.networks.as_ref() == Some(&wanted)
                    && TABLE.is_current(&chains, listing, cache.listing.as_deref())
            }
            None => wanted.is_empty(),
        };
        let mut outcome = Outcome::default();
        if is_current {
            if !wanted.is_empty() {
                device_filter::apply(&mut handles, &wanted, &mut cache.is_device_reported).await;
            }
            (cache.networks, cache.listing) = (Some(wanted), listing);
        } else {
            drop(handles);
            outcome.changes.push(self.set_encryption_filter(cache, wanted).await?);
        }
        Ok(outcome)
    }

    /// The networks in the table.
    async fn encrypted_networks(
        &self,
        cache: &mut EncryptionFilterCache,
    ) -> Result<EncryptedNetworks, Error> {
        if let Some(networks) = &cache.networks {
            return Ok(networks.clone());
        }
        let listing = list(&mut self.namespaces.handles().await).await?;
        let networks = listing.as_deref().map(encryption_filter::parse_networks).unwrap_or_default();
        cache.networks = Some(networks.clone());
        Ok(networks)
    }

    async fn set_encryption_filter(
        &self,
        cache: &mut EncryptionFilterCache,
        networks: EncryptedNetworks,
    ) -> Result<Action, Error> {
        let mut handles = self.namespaces.handles().await;
        let chains = encryption_filter::chains(&networks);
        failpoint::reached(format_args!("host: filter {} encrypted networks", networks.len()));
        // An error leaves the cache empty.
        (cache.networks, cache.listing) = (None, None);
        let host = handles.open(&Netns::Host).await?;
        let file = host.and_then(|host| host.file.as_ref());
        match networks.is_empty() {
            true => nft::run(file, TABLE.removal()).await?,
            false => nft::write(file, TABLE.with_chains(&chains)).await?,
        }
        device_filter::apply(&mut handles, &networks, &mut cache.is_device_reported).await;
        // Others may have replaced the table already.
        let listing = list(&mut handles).await?;
        cache.listing = listing.filter(|listing| TABLE.is_current(&chains, listing, None));
        cache.networks = Some(networks.clone());
        Ok(Action::new(&Netns::Host, Change::SetEncryptionFilter(networks)))
    }
}

/// The table as `nft` prints it, without the counters.
async fn list(handles: &mut NetnsHandles<'_>) -> Result<Option<String>, Error> {
    let host = handles.open(&Netns::Host).await?;
    let file = host.and_then(|host| host.file.as_ref());
    let listing = nft::list(file, &TABLE).await?;
    Ok(listing.map(|listing| without_counters(&listing)))
}

fn without_counters(listing: &str) -> String {
    let mut words = listing.split(' ').peekable();
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        kept.push(word);
        if matches!(word, "packets" | "bytes") {
            words.next();
        }
    }
    kept.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_ignored_in_comparisons() {
        let listing = |n: u32| format!("rt ipsec missing counter packets {n} bytes {n} drop\n");
        assert_eq!(without_counters(&listing(0)), without_counters(&listing(77)));
        assert_ne!(
            without_counters(&listing(0)),
            without_counters("rt ipsec missing counter packets 0 bytes 0\n")
        );
    }
}
