//! Runs the stored ACME orders as [operations](crate::infra::operation) of the leader.
//!
//! `certificates` creates and cancels orders. This module says when an order is due and records how an
//! attempt has ended. In between, `http01` talks to the CA, or `dns01` has lego do so.

mod dns01;
mod http01;
mod stored;

use std::sync::Arc;

use identity::{PrivateKey, web};
use proto::model::{CertificateOrder, HostCertificate, IssuedCertificate, Sensitive};
use raft_store::{Kind, Store, Tables, Transaction};
use tokio::sync::Semaphore;

use self::dns01::Dns01;
use self::http01::Http01;
use self::stored::{OrderId, StoredOrder};
use super::acme::Error;
use super::acme::account::Session;
use super::clocks::Clocks;
use super::retirement;
use super::retry::{self, FailureKind};
use crate::features::network::directory::Confirmations;
use crate::infra::operation::{self, Due, Executor, Progress};
use crate::infra::reconcile::LeaderContext;
use crate::rules::routes::bundle::read_certificate;
use crate::rules::routes::settings::{SettingsStamp, may_call_ca};

pub async fn run(context: LeaderContext, confirmations: Arc<Confirmations>) {
    let orders = |challenge| {
        Orders::new(challenge, context.store.clone(), Arc::clone(&confirmations), Clocks::of(&context))
    };
    let http = orders(Challenge::Http01);
    let dns = Orders { registration: Arc::clone(&http.registration), ..orders(Challenge::Dns01) };

    tokio::join!(operation::run(context.clone(), http), operation::run(context, dns));
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Challenge {
    Http01,
    Dns01,
}

impl Challenge {
    fn of(order: &CertificateOrder) -> Self {
        if order.uses_dns { Self::Dns01 } else { Self::Http01 }
    }
}

/// The orders of one challenge. Each challenge has its own slots, because a DNS provider can take over an hour.
struct Orders {
    challenge: Challenge,
    store: Store,
    clocks: Clocks,
    http01: Http01,
    dns01: Dns01,
    /// Orders that begin together must not each register an account.
    registration: Arc<Semaphore>,
}

impl Orders {
    fn new(challenge: Challenge, store: Store, confirmations: Arc<Confirmations>, clocks: Clocks) -> Self {
        Self {
            http01: Http01 { store: store.clone(), confirmations },
            dns01: Dns01::new(store.clone()),
            registration: Arc::new(Semaphore::new(1)),
            challenge,
            store,
            clocks,
        }
    }

    fn due(&self, view: &Tables, certificate: &HostCertificate) -> Due {
        retry::due(certificate.failure.as_ref(), SettingsStamp::of(view), self.clocks.now(view))
    }

    async fn obtain(
        &self,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<IssuedCertificate, Error> {
        let session = self.ensure_account(stored, progress).await?;
        let key = PrivateKey::from_pem(stored.order.key_pem.expose()).map_err(Error::crypto)?;
        let request = web::signing_request(&key, stored.host.as_str()).map_err(Error::Crypto)?;

        let chain = match stored.dns_provider() {
            Some(provider) => self.dns01.obtain(&session, stored, &request, provider).await?,
            None => self.http01.obtain(&session.account, stored, &request, progress).await?,
        };
        let pem = Sensitive::new(chain + key.expose_pem());
        let issued = read_certificate(&stored.host, stored.order.source(), pem.expose().as_bytes())
            .map_err(Error::crypto)?;

        // Storing such a certificate would start the next order at once, and so on without end.
        if issued.renew_at() <= self.clocks.wall.now() {
            return Err(Error::AlreadyDue);
        }
        Ok(issued)
    }

    async fn ensure_account(&self, stored: &StoredOrder, progress: &Progress<'_>) -> Result<Session, Error> {
        let _only_one = self.registration.acquire().await;
        Session::ensure(&self.store.view(), &stored.cluster.spec.acme, &stored.order.directory, progress)
            .await
    }
}

impl Executor for Orders {
    const NAME: &'static str = "ACME orders";
    const MAX_CONCURRENT: usize = 4;
    const WATCHES: &'static [Kind] = &[Kind::HostCertificate, Kind::Cluster, Kind::DataObject];

    type Id = OrderId;
    type State = StoredOrder;
    type Output = IssuedCertificate;
    type Error = Error;

    fn list(&self, view: &Tables) -> Vec<(OrderId, Due)> {
        if !may_call_ca(view) {
            return Vec::new();
        }
        view.host_certificates()
            .iter()
            .filter(|certificate| certificate.order.as_ref().map(Challenge::of) == Some(self.challenge))
            .filter_map(|certificate| Some((OrderId::of(certificate)?, self.due(view, certificate))))
            .collect()
    }

    fn load(&self, view: &Tables, id: &OrderId) -> Option<StoredOrder> {
        StoredOrder::load(view, id)
    }

    async fn attempt(
        &self,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<IssuedCertificate, Error> {
        progress.save(|tx| stored.end_backoff(tx)).await?;

        let result = Box::pin(self.obtain(stored, progress)).await;
        match &result {
            Ok(_) => tracing::info!(host = %stored.host, "received a certificate"),
            Err(error) => {
                let error = proto::with_causes(error);
                tracing::warn!(host = %stored.host, error, "cannot order a certificate");
            }
        }
        result
    }

    fn complete(&self, stored: &StoredOrder, issued: &IssuedCertificate, tx: &mut Transaction) {
        let now = self.clocks.now(tx);
        stored.edit_certificate(tx, |certificate| retirement::replace(certificate, issued.clone(), now));
    }

    fn fail(&self, stored: &StoredOrder, error: &Error, tx: &mut Transaction) {
        let now = self.clocks.now(tx);
        stored.edit_certificate(tx, |certificate| {
            if error.kind() == FailureKind::Refusal {
                certificate.order = None;
            }

            let failure = certificate.failure.get_or_insert_default();
            failure.source = stored.order.source();
            failure.uses_dns = stored.order.uses_dns;
            error.record(failure, stored.settings, now);
        });
    }
}

#[cfg(test)]
mod tests;
