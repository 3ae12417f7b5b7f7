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
            let answered = self.answer_challenge(&mut order, stored, progress).await;
            await_validation(&mut order, answered).await?;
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

/// A CA may leave a challenge open after a failure, and give the reason only there (RFC 8555, section 8.2).
async fn await_validation(order: &mut Order, answered: Result<(), Error>) -> Result<(), Error> {
    let result = match answered {
        Ok(()) => order.poll_ready(&POLLING).await.map(drop).map_err(Error::from),
        Err(error) => Err(error),
    };

    // step-ca validates before it responds, so a firewall that drops its packets makes our own request time out.
    if let Err(Error::Unfinished | Error::Unreachable(_)) = result
        && let Ok(Some(problem)) = challenge_problem(order).await
    {
        return Err(Error::NotValidated(Box::new(problem)));
    }
    result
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

#[cfg(test)]
mod tests {
    use futures_util::future::BoxFuture;
    use http::{Request, Response};
    use http_body_util::Full;
    use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Key};
    use prost::bytes::Bytes;
    use serde_json::{Value, json};

    use super::*;
    use crate::features::network::routes::retry::FailureKind;

    /// A CA whose order stays pending, and that asks for more patience than an attempt has.
    struct StalledCa {
        challenge_error: Value,
    }

    impl HttpClient for StalledCa {
        fn request(
            &self,
            request: Request<BodyWrapper<Bytes>>,
        ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
            let url = |path| format!("https://ca.test/{path}");
            let body = match request.uri().path() {
                "/order" => {
                    json!({ "status": "pending", "authorizations": [url("authz")], "finalize": url("") })
                }
                "/authz" => json!({
                    "identifier": { "type": "dns", "value": "shop.test" },
                    "status": "pending",
                    "challenges": [
                        { "type": "http-01", "url": url(""), "status": "pending", "error": self.challenge_error },
                    ],
                }),
                _ => json!({ "newNonce": url(""), "newAccount": url(""), "newOrder": url("") }),
            };

            let response = Response::builder().header("replay-nonce", "1").header("retry-after", "3600");
            let response = response.body(Full::new(Bytes::from(body.to_string()))).unwrap();
            Box::pin(async { Ok(response.into()) })
        }
    }

    async fn failure(challenge_error: Value, answered: Result<(), Error>) -> Error {
        let builder = Account::builder_with_http(Box::new(StalledCa { challenge_error }));
        let (_, key) = Key::generate_pkcs8().unwrap();
        let account = builder.from_parts("account".into(), key, "https://ca.test/".into()).await.unwrap();

        let mut order = account.order("https://ca.test/order".into()).await.unwrap();
        await_validation(&mut order, answered).await.unwrap_err()
    }

    #[tokio::test]
    async fn a_challenge_that_stays_pending_gives_its_reason() {
        for answered in [Ok(()), Err(Error::unreachable("timed out"))] {
            let error = failure(json!({ "detail": "port 80 is closed" }), answered).await;
            assert_eq!(error.to_string(), "the CA cannot validate the name yet: port 80 is closed");
            assert_eq!(error.kind(), FailureKind::Outage);
        }

        assert!(matches!(failure(Value::Null, Ok(())).await, Error::Unfinished));
    }
}
