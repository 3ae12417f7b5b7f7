//! Carries out the stored ACME orders, on the leader.
//!
//! Invariant: an order's key and URL are in the store before the CA validates it, so the next leader can finish it.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use identity::{PrivateKey, web};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Identifier, Key, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use proto::model::{
    AcmeConfig, CertificateOrder, Cluster, HostCertificate, HostName, IssuedCertificate, Issuer, Sensitive,
};
use proto::printable::abridged_to;
use raft_store::{Actor, Kind, Transaction, Watch};
use tokio::sync::Semaphore;

use super::acme::{self, Error};
use super::read_certificate;
use crate::loops::reconcile::LeaderContext;
use crate::network::directory::Confirmations;

const MAX_CONCURRENT: usize = 4;
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// An entry node that hangs must not hold up the order.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause after a result could not be stored.
const STORE_PAUSE: Duration = Duration::from_secs(10);

pub async fn run(context: LeaderContext, confirmations: Arc<Confirmations>) {
    let orders = Orders { context, confirmations, registration: Semaphore::new(1) };
    orders.context.term_ended.run_until_cancelled(orders.run()).await;
}

struct Orders {
    context: LeaderContext,
    confirmations: Arc<Confirmations>,
    /// Orders that begin together must not each register an account.
    registration: Semaphore,
}

impl Orders {
    async fn run(&self) {
        let mut watch = self.context.store.watch_except_new_data();
        let (mut running, mut hosts) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let view = self.context.store.view();
            for certificate in view.host_certificates() {
                if let Some((order, cluster)) = certificate.active_order().zip(view.cluster())
                    && hosts.len() < MAX_CONCURRENT
                    && hosts.insert(certificate.id.clone())
                {
                    let job = Job {
                        orders: self,
                        cluster: cluster.clone(),
                        host: certificate.id.clone(),
                        stored: order.clone(),
                    };
                    running.push(Box::pin(job.run()));
                }
            }
            drop(view);
            tokio::select! {
                Some(host) = running.next() => hosts.retain(|other| *other != host),
                () = self.until_changed(&mut watch) => {}
            }
        }
    }

    async fn until_changed(&self, watch: &mut Watch) {
        while let Ok(commit) = watch.next().await {
            if commit.changes.iter().any(|change| change.object().kind() == Kind::HostCertificate) {
                return;
            }
        }
        *watch = self.context.store.watch_except_new_data();
    }

    /// Registering a known key returns its account, so this also works after a private CA has lost its database.
    async fn account(&self, config: &AcmeConfig, directory: &str) -> Result<Account, Error> {
        let _only_one = self.registration.acquire().await;
        let stored = self.context.store.view().issuer(directory).cloned();
        let key =
            stored.as_ref().map_or_else(PrivateKey::generate, |it| PrivateKey::from_pem(it.key_pem.expose()));
        let key = key.map_err(Error::refused)?;
        let pair = (Key::from_pkcs8_der(key.der().secret_der().into())?, key.der());
        let (account, _) = acme::connect(config)?.create_from_key(pair, directory.into()).await?;
        if stored.is_none() {
            let issuer = Issuer {
                id: directory.into(),
                meta: Default::default(),
                identity: account.id().into(),
                key_pem: Sensitive::new(key.expose_pem().into()),
            };
            self.write(|tx| tx.create(issuer.clone())).await?;
        }
        account.update_contacts(&[&format!("mailto:{}", config.email)]).await?;
        Ok(account)
    }

    async fn write(&self, change: impl Fn(&mut Transaction) + Sync) -> Result<(), Error> {
        let written = self.context.store.update_as_leader(&Actor::System, self.context.term, |tx| {
            change(tx);
            Ok::<_, Infallible>(())
        });
        written.await.map_err(|error| Error::Outage(format!("cannot store the order: {error}")))
    }
}

/// One attempt at one order.
struct Job<'a> {
    orders: &'a Orders,
    cluster: Arc<Cluster>,
    host: HostName,
    stored: CertificateOrder,
}

impl Job<'_> {
    async fn run(mut self) -> HostName {
        let result = self.obtain().await;
        match &result {
            Ok(_) => tracing::info!(host = %self.host, "received a certificate"),
            Err(error) => {
                tracing::warn!(host = %self.host, error = error.to_string(), "cannot order a certificate");
            }
        }
        if self.update(|certificate| self.record(&result, certificate)).await.is_err() {
            tokio::time::sleep(STORE_PAUSE).await;
        }
        self.host
    }

    fn record(&self, result: &Result<IssuedCertificate, Error>, certificate: &mut HostCertificate) {
        match result {
            Ok(issued) => {
                certificate.issued = Some(issued.clone());
                (certificate.order, certificate.failure) = (None, None);
            }
            Err(error) => {
                certificate.order.take_if(|_| matches!(error, Error::Refused(_)));
                let failure = certificate.failure.get_or_insert_default();
                failure.source = self.stored.source();
                failure.retry_at = Some(self.orders.context.store.wall_clock().now() + error.count(failure));
                failure.reason = abridged_to(&error.to_string(), 500).into();
                failure.cluster_version = self.cluster.meta.version;
            }
        }
    }

    async fn obtain(&mut self) -> Result<IssuedCertificate, Error> {
        let account = self.orders.account(&self.cluster.spec.acme, &self.stored.directory).await?;
        let mut order = match self.stored.url.as_str() {
            "" => account.new_order(&NewOrder::new(&[Identifier::Dns(self.host.to_string())])).await?,
            url => account.order(url.into()).await?,
        };
        self.stored.url = order.url().into();
        self.save_order().await?;
        if order.state().status == OrderStatus::Pending {
            self.answer_challenge(&mut order).await?;
            order.poll_ready(&POLLING).await?;
        }
        let key = PrivateKey::from_pem(self.stored.key_pem.expose()).map_err(Error::refused)?;
        match order.state().status {
            OrderStatus::Invalid => return Err(rejection(&mut order).await),
            OrderStatus::Ready => {
                order
                    .finalize_csr(&web::signing_request(&key, self.host.as_str()).map_err(Error::refused)?)
                    .await?;
            }
            _ => {}
        }
        let pem = Sensitive::new(order.poll_certificate(&POLLING).await? + key.expose_pem());
        let issued = read_certificate(&self.host, self.stored.source(), pem.expose().as_bytes())
            .map_err(Error::Refused)?;
        if issued.renew_at() <= self.orders.context.store.wall_clock().now() {
            return Err(Error::refused(
                "the new certificate is already due for renewal: check the leader's clock",
            ));
        }
        Ok(issued)
    }

    async fn answer_challenge(&mut self, order: &mut Order) -> Result<(), Error> {
        let mut authorizations = order.authorizations();
        let authorization = authorizations.next().await.transpose()?;
        let Some(mut authorization) = authorization.filter(|it| it.status == AuthorizationStatus::Pending)
        else {
            return Ok(());
        };
        let challenge = authorization.challenge(ChallengeType::Http01);
        let mut challenge = challenge.ok_or_else(|| Error::refused("the CA offers no HTTP-01 challenge"))?;
        if challenge.status != ChallengeStatus::Pending {
            return Ok(());
        }
        self.stored.key_authorization = challenge.key_authorization().as_str().into();
        self.save_order().await?;
        let confirmed = self.orders.confirmations.challenge_served(&self.orders.context.store, &self.host);
        let _ = tokio::time::timeout(CONFIRMATION_TIMEOUT, confirmed).await;
        Ok(challenge.set_ready().await?)
    }

    async fn save_order(&self) -> Result<(), Error> {
        self.update(|certificate| certificate.order = Some(self.stored.clone())).await
    }

    /// Writes nothing if the order was cancelled meanwhile.
    async fn update(&self, change: impl Fn(&mut HostCertificate) + Sync) -> Result<(), Error> {
        let is_own = |it: &HostCertificate| {
            it.order.as_ref().is_some_and(|order| order.key_pem == self.stored.key_pem)
        };
        let written = self.orders.write(|tx| {
            if let Some(mut certificate) =
                tx.host_certificate(&self.host).map(|it| HostCertificate::clone(it)).filter(is_own)
            {
                change(&mut certificate);
                tx.update(certificate);
            }
        });
        written.await
    }
}

/// CAs give the reason in the challenge, not in the order.
async fn rejection(order: &mut Order) -> Error {
    if let Some(Ok(mut authorization)) = order.authorizations().next().await
        && let Ok(state) = authorization.refresh().await
        && let Some(problem) = state.challenges.iter().find_map(|challenge| challenge.error.clone())
    {
        return problem.into();
    }
    Error::refused("the CA has rejected the order")
}
