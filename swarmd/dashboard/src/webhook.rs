//! Passes a forge's webhook to the manager, which verifies its signature.

use std::time::Duration;

use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt as _;
use proto::source::Delivery;
use proto::source::webhooks_client::WebhooksClient;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;
use tonic::body::Body;

use crate::address::Address;
use crate::api::{Api, Result};
use crate::response::{self, Response, TEXT};

/// The bytes that all bodies together may hold. A sender is a stranger until its whole body has arrived.
static MEMORY: Semaphore = Semaphore::const_new(32 * Delivery::MAX_BODY_BYTES);
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn deliver(visitor: &Api, address: &Address, headers: &HeaderMap, body: Body) -> Result<Response> {
    let [stack] = address.segments()[..] else {
        return Err(Status::not_found("the address of a webhook is /hooks/STACK"));
    };
    let is_late = |_| Status::invalid_argument("the body has not arrived within 10 seconds");
    let (body, _memory) = tokio::time::timeout(BODY_TIMEOUT, read(body)).await.map_err(is_late)??;

    WebhooksClient::new(visitor.transport()).deliver(delivery(stack, headers, body)).await?;
    let mut response = response::ok(TEXT, format!("stack {stack} checks its repository"));
    *response.status_mut() = StatusCode::ACCEPTED;
    Ok(response)
}

async fn read(mut body: Body) -> Result<(Vec<u8>, SemaphorePermit<'static>)> {
    let is_busy = |_| Status::resource_exhausted("too many webhooks are arriving: try again");
    let mut memory = MEMORY.try_acquire().map_err(is_busy)?;
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame?.into_data().unwrap_or_default();
        if bytes.len() + data.len() > Delivery::MAX_BODY_BYTES {
            return Err(Status::out_of_range(
                "the body has more than 1 MiB: the next check finds the commit",
            ));
        }
        memory.merge(MEMORY.try_acquire_many(data.len() as u32).map_err(is_busy)?);
        bytes.extend(data);
    }
    Ok((bytes, memory))
}

fn delivery(stack: &str, headers: &HeaderMap, body: Vec<u8>) -> Delivery {
    let header = |name: &str| headers.get(name)?.to_str().ok();
    let of_github = header("x-hub-signature-256").and_then(|value| value.strip_prefix("sha256="));
    let signature =
        of_github.or_else(|| header("x-gitea-signature")).or_else(|| header("x-forgejo-signature"));

    // A token need not be ASCII.
    let token = headers.get("x-gitlab-token").map(|token| String::from_utf8_lossy(token.as_bytes()));
    Delivery {
        stack: stack.into(),
        signature: signature.unwrap_or_default().into(),
        token: token.unwrap_or_default().into(),
        body,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_forge_has_its_own_header() {
        let cases = [
            ("X-Hub-Signature-256", "sha256=ab12", "ab12", ""),
            ("X-Gitea-Signature", "ab12", "ab12", ""),
            ("X-Forgejo-Signature", "ab12", "ab12", ""),
            ("X-Gitlab-Token", "geheimnis-ä", "", "geheimnis-ä"),
            ("X-Hub-Signature", "sha1=ab12", "", ""),
        ];
        for (name, value, signature, token) in cases {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            let delivery = delivery("shop", &headers, Vec::new());
            assert_eq!((&*delivery.signature, &*delivery.token), (signature, token), "{name}");
        }
    }

    #[tokio::test]
    async fn a_body_has_a_limit() {
        let body = |size| Body::new(http_body_util::Full::<hyper::body::Bytes>::from(vec![b' '; size]));

        assert_eq!(read(body(Delivery::MAX_BODY_BYTES)).await.unwrap().0.len(), Delivery::MAX_BODY_BYTES);
        let refusal = read(body(Delivery::MAX_BODY_BYTES + 1)).await.unwrap_err();
        assert!(refusal.message().contains("more than 1 MiB"), "{refusal}");
    }
}
