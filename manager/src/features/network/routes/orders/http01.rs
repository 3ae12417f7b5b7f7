//! Takes an order through the steps of ACME (RFC 8555): order, HTTP-01 challenge, certificate.
//!
//! The CA knows how far an order has come, so an attempt asks it, and skips the steps that are done.
//!
//! Invariant: an order's key and URL are in the store before the CA validates it, so the next leader can
//! finish it.

use std::sync::Arc;
use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Identifier,
    NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use raft_store::Store;
use tokio::time::timeout;

use super::stored::StoredOrder;
use crate::features::network::directory::Confirmations;
use crate::features::network::routes::acme::Error;
use crate::infra::operation::Progress;
use crate::rules::routes::bundle::ari_identifier;

const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(120));

/// An entry node that hangs must not hold up the order.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Http01 {
    pub store: Store,
    pub confirmations: Arc<Confirmations>,
}

impl Http01 {
    /// Returns the certificate chain in PEM.
    pub async fn obtain(
        &self,
        account: &Account,
        stored: &StoredOrder,
        signing_request: &[u8],
        progress: &Progress<'_>,
    ) -> Result<String, Error> {
        let mut order = self.ensure_order(account, stored, progress).await?;

        if order.state().status == OrderStatus::Pending {
            self.answer_challenge(&mut order, stored, progress).await?;
            order.poll_ready(&POLLING).await?;
        }
        if order.state().status == OrderStatus::Invalid {
            return Err(rejection(&mut order).await);
        }
        if order.state().status == OrderStatus::Ready {
            order.finalize_csr(signing_request).await?;
        }
        Ok(order.poll_certificate(&POLLING).await?)
    }

    async fn ensure_order(
        &self,
        account: &Account,
        stored: &StoredOrder,
        progress: &Progress<'_>,
    ) -> Result<Order, Error> {
        if !stored.order.url.is_empty() {
            return Ok(account.order(stored.order.url.clone()).await?);
        }

        let names = [Identifier::Dns(stored.host.to_string())];
        let placed = place(account, &names, self.predecessor(stored)).await?;
        progress.save(|tx| stored.edit_order(tx, |order| order.url = placed.url().into())).await?;
        Ok(placed)
    }

    fn predecessor(&self, stored: &StoredOrder) -> Option<CertificateIdentifier<'static>> {
        let view = self.store.view();
        let served = view.host_certificates().get(&stored.host)?.issued.as_ref();
        ari_identifier(served.filter(|served| served.source == stored.order.source())?).ok()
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

/// CAs exempt an order that names its predecessor from their rate limits (RFC 9773, section 5).
async fn place(
    account: &Account,
    names: &[Identifier],
    predecessor: Option<CertificateIdentifier<'static>>,
) -> Result<Order, Error> {
    if let Some(predecessor) = predecessor {
        match account.new_order(&NewOrder::new(names).replaces(predecessor)).await.map_err(Error::from) {
            Ok(order) => return Ok(order),
            Err(error @ Error::RateLimited { .. }) => return Err(error),
            // The CA lacks ARI, or another order has already named this predecessor.
            Err(error) => tracing::debug!(%error, "ordering without naming the predecessor"),
        }
    }
    Ok(account.new_order(&NewOrder::new(names)).await?)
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
