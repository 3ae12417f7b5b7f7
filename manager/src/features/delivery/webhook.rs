//! Serves the webhooks of forges. A valid one only asks for a check, so nothing in its body is read or believed.
//!
//! Invariant: the answer does not tell a stranger whether a stack exists.

use std::sync::Arc;

use proto::source::{Delivery, DeliveryResponse, webhooks_server};
use raft_store::Store;
use ring::hmac;
use tonic::{Request, Response, Status};

use super::checks::Checks;
use crate::infra::audit::Audit;
use crate::rules::source_secrets;

pub struct Webhooks {
    pub store: Store,
    pub checks: Arc<Checks>,
    pub audit: Audit,
}

impl Webhooks {
    pub const MAX_MESSAGE_BYTES: usize = Delivery::MAX_BODY_BYTES + (64 << 10);
}

#[compile_once::async_trait]
impl webhooks_server::Webhooks for Webhooks {
    async fn deliver(&self, request: Request<Delivery>) -> Result<Response<DeliveryResponse>, Status> {
        let view = self.store.view();
        let delivery = request.get_ref();

        let source = view.sources().by_stack(&delivery.stack).filter(|source| {
            let secret = source_secrets::content(&view, source.spec.secrets.webhook.as_deref());
            secret.ok().flatten().and_then(key).is_some_and(|key| is_signed(delivery, &key))
        });
        let Some(source) = source else {
            let mut attempt = self.audit.attempt(request.extensions(), "webhook");
            attempt.target.clone_from(&delivery.stack);
            let refusal = "the request is not signed with the --webhook-secret of a stack of this name";
            return Err(self.audit.record_error(&attempt, Status::permission_denied(refusal)));
        };

        self.checks.enqueue_first(&source.id);
        Ok(Response::new(DeliveryResponse {}))
    }
}

/// A forge's form drops the line break that `echo` and editors add. Returns `None` if nothing is left.
pub(super) fn key(secret: &[u8]) -> Option<String> {
    Some(text_encoding::decode(secret).ok()?.trim().to_owned()).filter(|key| !key.is_empty())
}

fn is_signed(delivery: &Delivery, secret: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());

    // Both comparisons take the same time for any input.
    let has_token =
        hmac::verify(&key, delivery.token.as_bytes(), hmac::sign(&key, secret.as_bytes()).as_ref());
    let signature = from_hex(&delivery.signature).unwrap_or_default();
    has_token.is_ok() || hmac::verify(&key, &delivery.body, &signature).is_ok()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let pairs = (0..text.len()).step_by(2).map(|start| text.get(start..start + 2));
    pairs.map(|pair| u8::from_str_radix(pair?, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_needs_the_signature_of_its_body_or_the_secret() {
        // Test case 2 of RFC 4231.
        let signature = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        let body = b"what do ya want for nothing?".to_vec();
        let signed = Delivery { signature: signature.into(), body, ..Delivery::default() };

        assert!(is_signed(&signed, "Jefe"));
        assert!(is_signed(&Delivery { signature: signature.to_uppercase(), ..signed.clone() }, "Jefe"));
        assert!(is_signed(&Delivery { token: "Jefe".into(), ..Delivery::default() }, "Jefe"));

        assert!(!is_signed(&signed, "Jeff"));
        assert!(!is_signed(&Delivery { body: b"another".into(), ..signed.clone() }, "Jefe"));
        assert!(!is_signed(&Delivery { signature: signature[..62].into(), ..signed }, "Jefe"));
        assert!(!is_signed(&Delivery { token: "Jef".into(), ..Delivery::default() }, "Jefe"));
        assert!(!is_signed(&Delivery::default(), "Jefe"));
        assert_eq!((key(b"Jefe\r\n").as_deref(), key(b"\n")), (Some("Jefe"), None));
    }
}
