//! Reads and writes an order, which the store keeps inside its host name's certificate.

use std::fmt;
use std::sync::Arc;

use proto::model::{CertificateOrder, Cluster, DnsProvider, HostCertificate, HostName, Sensitive};
use raft_store::{Tables, Transaction};

use crate::rules::routes::settings::{SettingsStamp, acme_directory};

#[derive(Clone, PartialEq, Eq)]
pub(super) struct OrderId {
    host: HostName,
    /// Each order has a new key, which tells it from earlier orders for the same name.
    key_pem: Sensitive<String>,
}

impl OrderId {
    pub fn of(certificate: &HostCertificate) -> Option<Self> {
        let order = certificate.order.as_ref()?;
        Some(Self { host: certificate.id.clone(), key_pem: order.key_pem.clone() })
    }
}

impl fmt::Display for OrderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.host.as_str())
    }
}

/// An order and the swarm's settings, as they were when an attempt began.
pub(super) struct StoredOrder {
    pub host: HostName,
    pub order: CertificateOrder,
    pub cluster: Arc<Cluster>,
    pub settings: SettingsStamp,
}

impl StoredOrder {
    pub fn load(view: &Tables, id: &OrderId) -> Option<Self> {
        let order = view.host_certificates().get(&id.host)?.order.as_ref()?;
        if order.key_pem != id.key_pem {
            return None;
        }
        // `certificates` is about to remove such an order. Its CA must not be called with the new settings.
        if acme_directory(view) != Some(order.directory.as_str()) {
            return None;
        }

        let stored = Self {
            host: id.host.clone(),
            order: order.clone(),
            cluster: Arc::clone(view.cluster()?),
            settings: SettingsStamp::of(view),
        };
        let has_lost_provider = order.uses_dns && stored.dns_provider().is_none();
        (!has_lost_provider).then_some(stored)
    }

    /// `None` for an order with HTTP-01.
    pub fn dns_provider(&self) -> Option<&DnsProvider> {
        self.cluster.spec.acme.dns_provider(&self.host).filter(|_| self.order.uses_dns)
    }

    /// Stops `route ls` from announcing an attempt that has begun.
    pub fn end_backoff(&self, tx: &mut Transaction) {
        self.edit_certificate(tx, |certificate| {
            if let Some(failure) = &mut certificate.failure {
                failure.retry_at = None;
            }
        });
    }

    pub fn edit_order(&self, tx: &mut Transaction, edit: impl FnOnce(&mut CertificateOrder)) {
        self.edit_certificate(tx, |certificate| {
            if let Some(order) = &mut certificate.order {
                edit(order);
            }
        });
    }

    pub fn edit_certificate(&self, tx: &mut Transaction, edit: impl FnOnce(&mut HostCertificate)) {
        let Some(current) = tx.host_certificates().get(&self.host) else { return };
        let mut certificate = HostCertificate::clone(current);
        edit(&mut certificate);
        tx.update(certificate);
    }
}
