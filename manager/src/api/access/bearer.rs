//! Finds the token of a call, and ends the call's streams with the token.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use identity::AccessToken;
use proto::model::{Token, TokenId, TokenKind};
use proto::{AUTHORIZATION, BEARER};
use raft_store::{Actor, Store};
use tokio::sync::watch;
use tonic::Status;

use super::call_limits::Permit;
use crate::rules::rights::valid_token;

/// An election takes less.
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);

/// A token causes at most one write in this time.
const USE_PRECISION: Duration = Duration::from_secs(3600);

#[derive(Clone)]
pub struct Tokens {
    pub store: Store,
    /// Changes whenever a token is removed.
    pub revocations: watch::Receiver<()>,
}

/// The id of the token that a request presents, whether it exists or not.
pub(super) fn presented(headers: &HeaderMap) -> Option<TokenId> {
    let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = header.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case(BEARER) {
        return None;
    }

    let token: AccessToken = token.trim().parse().ok()?;
    Some(token.id())
}

pub(super) fn invalid() -> Status {
    Status::unauthenticated(
        "the access token is unknown, revoked or expired: an admin can make another with \
         \"swarmctl token create\"",
    )
}

pub(super) fn suspended(token: &Token) -> Status {
    Status::unauthenticated(format!(
        "the access token is suspended, since the swarm was restored: an admin can run \
         \"swarmctl token resume {}\" on a manager",
        token.name
    ))
}

impl Tokens {
    /// A failure must not fail the call that has used the token.
    pub(super) async fn record_use(&self, token: &Token) {
        let now = self.store.wall_clock().now();
        let is_due = |token: &Token| {
            token.kind != TokenKind::Login
                && token.last_used_at.is_none_or(|last| last + USE_PRECISION <= now)
        };
        if !is_due(token) {
            return;
        }

        let recorded = self.store.update(&Actor::System, |tx| {
            if let Some(stored) = tx.tokens().get(&token.id).filter(|stored| is_due(stored)).cloned() {
                tx.update(Token { last_used_at: Some(now), ..Token::clone(&stored) });
            }
            Ok::<_, Infallible>(())
        });
        // Boxed, or each call would reserve room for this rare update.
        if let Ok(Err(error)) = Box::pin(tokio::time::timeout(LEADER_TIMEOUT, recorded)).await {
            tracing::debug!(%error, "cannot record the use of a token");
        }
    }

    /// Waits until this manager knows every token and revocation so far.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        match tokio::time::timeout(LEADER_TIMEOUT, self.store.linearize()).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => tracing::debug!(%error, "cannot catch up with the leader to check a token"),
            Err(_elapsed) => tracing::debug!("no leader has answered in time to check a token"),
        }

        Err(Status::unavailable(
            "this manager has no leader, so it cannot check the token: most managers must be up and reach \
             each other",
        ))
    }

    /// Returns the token if it is valid now.
    pub(super) fn find(&self, id: &TokenId) -> Option<Arc<Token>> {
        valid_token(&self.store.view(), id, self.store.wall_clock().now()).cloned()
    }

    /// Ends `body` with an error as soon as the token is no longer valid. `permit` is dropped with the body.
    pub(super) fn while_valid(&self, mut body: Body, id: TokenId, permit: Option<Permit>) -> Body {
        let ended = self.clone().until_invalid(id);

        Body::new(StreamBody::new(async_stream::stream! {
            let mut ended = std::pin::pin!(ended);
            let _permit = permit;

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

            let (head, ()) = status.into_http::<()>().into_parts();
            yield Ok(Frame::trailers(head.headers));
        }))
    }

    async fn until_invalid(mut self, id: TokenId) {
        while let Some(token) = self.find(&id) {
            let now = self.store.wall_clock().now();
            let left = match token.expires_at {
                Some(end) => end.duration_since(now).unwrap_or_default(),
                None => Duration::MAX,
            };

            if let Ok(Err(_stopped)) = tokio::time::timeout(left, self.revocations.changed()).await {
                // The manager stops, and ends its streams with a status that makes clients try another one.
                std::future::pending::<()>().await;
            }
        }
    }
}
