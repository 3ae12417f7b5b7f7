//! Has lego carry out an order with the DNS-01 challenge.

use lock_map::KeyedLocks;
use proto::model::DnsProvider;
use raft_store::Store;

use super::stored::StoredOrder;
use crate::features::network::routes::acme::Error;
use crate::features::network::routes::acme::account::Session;
use crate::rules::routes::acme_secrets;

pub(super) struct Dns01 {
    store: Store,
    /// A domain and its wildcard use the same TXT record, and many providers overwrite it.
    records: KeyedLocks,
}

impl Dns01 {
    pub fn new(store: Store) -> Self {
        Self { store, records: KeyedLocks::default() }
    }

    /// Returns the certificate chain in PEM.
    pub async fn obtain(
        &self,
        session: &Session,
        stored: &StoredOrder,
        signing_request: &[u8],
        provider: &DnsProvider,
    ) -> Result<String, Error> {
        let _record = self.records.lock(stored.host.as_str().trim_start_matches("*.")).await;
        let credentials = acme_secrets::dns_credentials(&self.store.view(), provider)?;
        let account_key = session.key.der();

        let order = lego::Order {
            directory: &stored.order.directory,
            directory_roots: &stored.cluster.spec.acme.directory_roots,
            account_url: session.account.id(),
            account_key_der: account_key.secret_der(),
            signing_request_der: signing_request,
            provider: &provider.name,
            credentials: &credentials,
            resolvers: &provider.resolvers,
        };
        Ok(lego::obtain(&order).await?)
    }
}
