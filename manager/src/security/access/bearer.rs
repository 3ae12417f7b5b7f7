//! Finds the token of a call, and ends the call's streams with the token.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use identity::AccessToken;
use proto::model::{Token, TokenId};
use proto::{AUTHORIZATION, BEARER};
use raft_store::Store;
use tokio::sync::watch;
use tonic::Status;

/// An election takes less.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub struct Tokens {
    pub store: Store,
    /// Changes whenever a token is removed.
    pub revocations: watch::Receiver<()>,
}

/// The id of the token that a request presents, whether it exists or not.
pub(super) fn presented(headers: &HeaderMap) -> Option<TokenId> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let token: AccessToken = token.trim().parse().ok().filter(|_| scheme.eq_ignore_ascii_case(BEARER))?;
    Some(token.id())
}

pub(super) fn invalid() -> Status {
    Status::unauthenticated(
        "the access token is unknown, revoked or expired: an admin can make another with \"swarmctl token create\"",
    )
}

impl Tokens {
    /// Waits until this manager knows every token and revocation so far.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        match tokio::time::timeout(LEADER_TIMEOUT, self.store.linearize()).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(Status::unavailable(
                "this manager has no leader, so it cannot check the token: most managers must be up and reach each other",
            )),
        }
    }

    pub(super) fn find(&self, id: &TokenId) -> Option<Arc<Token>> {
        let view = self.store.view();
        let token = view.token(id).filter(|token| !token.has_expired(self.store.wall_clock().now()))?;
        // A session may have been made on another manager just while its token was revoked.
        token.parent.iter().all(|parent| view.token(parent).is_some()).then(|| Arc::clone(token))
    }

    /// Ends `body` with an error as soon as the token is no longer valid. `held` is dropped with the body.
    pub(super) fn limit(&self, mut body: Body, id: TokenId, held: impl Send + 'static) -> Body {
        let ended = self.clone().until_invalid(id);
        Body::new(StreamBody::new(async_stream::stream! {
            let (mut ended, _held) = (std::pin::pin!(ended), held);
            let status = loop {
                tokio::select! {
                    biased;
                    () = &mut ended => break invalid(),
                    frame = body.frame() => match frame {
                        Some(Ok(frame)) => yield Ok::<_, Infallible>(frame),
                        Some(Err(error)) => break Status::from_error(error.into()),
                        None => return,
                    },
                }
            };
            yield Ok(Frame::trailers(status.into_http::<()>().into_parts().0.headers));
        }))
    }

    async fn until_invalid(mut self, id: TokenId) {
        while let Some(token) = self.find(&id) {
            let now = self.store.wall_clock().now();
            let left =
                token.expires_at.map_or(Duration::MAX, |end| end.duration_since(now).unwrap_or_default());
            if let Ok(Err(_stopped)) = tokio::time::timeout(left, self.revocations.changed()).await {
                // The manager stops, and ends its streams with a status that makes clients try another one.
                std::future::pending::<()>().await;
            }
        }
    }
}
