//! Takes an order through the steps of ACME (RFC 8555): account, order, challenge, certificate.
//!
//! The CA knows how far an order has come, so an attempt asks it, and skips the steps that are done.
//!
//! Invariant: an order's key and URL are in the store before the CA validates it, so the next leader can
//! finish it.

use std::sync::Arc;
use std::time::Duration;

use identity::{PrivateKey, web};
use instant_acme::{
    Account, AuthorizationStatus, ChallengeStatus, ChallengeType, Identifier, Key, NewOrder, Order,
    OrderStatus, Problem, RetryPolicy,
};
use proto::model::{IssuedCertificate, Issuer, Sensitive};
use raft_store::Store;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::client;
use super::error::Error;
use super::stored::StoredOrder;
use crate::loops::operation::Progress;
use crate::network::directory::Confirmations;
use crate::network::routes::bundle::read_certificate;

const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// An entry node that hangs must not hold up the order.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Acme {
    store: Store,
    confirmations: Arc<Confirmations>,
    /// Orders that begin together must not each register an account.
    registration: Semaphore,
}

impl Acme {
    pub fn new(store: Store, confirmations: Arc<Confirmations>) -> Self {
        Self { store, confirmations, registration: Semaphore::new(1) }
    }

    pub async fn obtain(
        &self,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<IssuedCertificate, Error> {
        let account = self.ensure_account(stored, progress).await?;
        let mut order = ensure_order(&account, stored, progress).await?;

        if order.state().status == OrderStatus::Pending {
            self.answer_challenge(&mut order, stored, progress).await?;
            order.poll_ready(&POLLING).await?;
        }
        if order.state().status == OrderStatus::Invalid {
            return Err(rejection(&mut order).await);
        }

        let issued = finalize(&mut order, stored).await?;
        // Storing such a certificate would start the next order at once, and so on without end.
        if issued.renew_at() <= self.store.wall_clock().now() {
            return Err(Error::AlreadyDue);
        }
        Ok(issued)
    }

    /// Registering a known key returns its account, so this works even if a private CA has lost its database.
    async fn ensure_account(&self, stored: &StoredOrder, progress: &Progress<'_>) -> Result<Account, Error> {
        let config = &stored.cluster.spec.acme;
        let directory = stored.order.directory.as_str();
        let _only_one = self.registration.acquire().await;

        let known = self.store.view().issuers().by_name(directory).cloned();
        let key = match &known {
            Some(issuer) => PrivateKey::from_pem(issuer.key_pem.expose()).map_err(Error::crypto)?,
            None => PrivateKey::generate().map_err(Error::crypto)?,
        };
        let signer = Key::from_pkcs8_der(key.der().secret_der().into())?;
        let ca = client::connect(config)?;
        let (account, _credentials) = ca.create_from_key((signer, key.der()), directory.into()).await?;

        if known.is_none() {
            let issuer = Issuer {
                id: directory.into(),
                meta: Default::default(),
                identity: account.id().into(),
                key_pem: Sensitive::new(key.expose_pem().into()),
            };
            progress.save(|tx| tx.create(issuer.clone())).await?;
        }

        account.update_contacts(&[&format!("mailto:{}", config.email)]).await?;
        Ok(account)
    }

    async fn answer_challenge(
        &self,
        order: &mut Order,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<(), Error> {
        // An order has one name, and so at most one authorization.
        let mut authorizations = order.authorizations();
        let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
        if authorization.status != AuthorizationStatus::Pending {
            return Ok(());
        }
        let mut challenge = authorization.challenge(ChallengeType::Http01).ok_or(Error::NoHttpChallenge)?;
        if challenge.status != ChallengeStatus::Pending {
            return Ok(());
        }

        // The directory carries the answer from the store to the proxies. The CA may ask any of them.
        let answer = challenge.key_authorization();
        progress
            .save(|tx| stored.edit_order(tx, |order| order.key_authorization = answer.as_str().into()))
            .await?;
        let served = self.confirmations.challenge_served(&self.store, &stored.host);
        if timeout(CONFIRMATION_TIMEOUT, served).await.is_err() {
            tracing::warn!(host = %stored.host, "not all entry nodes have confirmed the ACME challenge");
        }

        Ok(challenge.set_ready().await?)
    }
}

async fn ensure_order(
    account: &Account,
    stored: &StoredOrder,
    progress: &Progress<'_>,
) -> Result<Order, Error> {
    if !stored.order.url.is_empty() {
        return Ok(account.order(stored.order.url.clone()).await?);
    }

    let names = [Identifier::Dns(stored.host.to_string())];
    let placed = account.new_order(&NewOrder::new(&names)).await?;
    progress.save(|tx| stored.edit_order(tx, |order| order.url = placed.url().into())).await?;
    Ok(placed)
}

/// Has the CA sign the order's key, and downloads the certificate.
async fn finalize(order: &mut Order, stored: &StoredOrder) -> Result<IssuedCertificate, Error> {
    let key = PrivateKey::from_pem(stored.order.key_pem.expose()).map_err(Error::crypto)?;
    if order.state().status == OrderStatus::Ready {
        let request = web::signing_request(&key, stored.host.as_str()).map_err(Error::Crypto)?;
        order.finalize_csr(&request).await?;
    }

    let chain = order.poll_certificate(&POLLING).await?;
    let pem = Sensitive::new(chain + key.expose_pem());
    read_certificate(&stored.host, stored.order.source(), pem.expose().as_bytes()).map_err(Error::crypto)
}

/// CAs give the reason for a rejection in the challenge, not in the order.
async fn rejection(order: &mut Order) -> Error {
    match challenge_problem(order).await {
        Ok(Some(problem)) => Error::Problem(Box::new(problem)),
        Ok(None) => Error::Rejected(None),
        Err(cause) => Error::Rejected(Some(cause.into())),
    }
}

async fn challenge_problem(order: &mut Order) -> Result<Option<Problem>, Error> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(None) };
    let state = authorization.refresh().await?;
    Ok(state.challenges.iter().find_map(|challenge| challenge.error.clone()))
}
