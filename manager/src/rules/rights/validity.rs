//! Decides whether an access token still counts.

use std::sync::Arc;
use std::time::SystemTime;

use proto::model::{Token, TokenId};
use raft_store::Tables;

/// Returns the token unless it is revoked or has expired. It may be suspended.
pub(crate) fn valid_token<'a>(tables: &'a Tables, id: &TokenId, now: SystemTime) -> Option<&'a Arc<Token>> {
    let token = tables.tokens().get(id).filter(|token| !token.has_expired(now))?;

    // A session may have been made on another manager just while its token or its group was revoked.
    let has_parent = token.parent.as_ref().is_none_or(|parent| tables.tokens().get(parent).is_some());
    (has_parent && token.agrees_with(tables.oidc_provider().map(Arc::as_ref))).then_some(token)
}
