//! Revokes a token, or ends a session.

use proto::account::RevokeTokenRequest;
use proto::model::{AccessRole, Grant, Token, TokenKind};

use super::{Action, Dialog, words};
use crate::address::Address;
use crate::api::{Api, Result};

#[derive(Clone, Copy)]
pub struct Revoke;

impl Action for Revoke {
    type Object = Token;
    const ALL: &[(Self, &str, &str)] = &[(Self, "revoke", "Revoke")];

    fn target(token: &Token) -> [&str; 2] {
        ["tokens", token.id.as_str()]
    }

    fn dialog(self, token: &Token, _: &Address) -> Option<Dialog> {
        let name = &token.name;
        let (question, effect) = match token.kind {
            TokenKind::Api => (
                format!("Revoke the token {name}?"),
                "It stops working at once, and its streams and sessions end. This cannot be undone.",
            ),
            TokenKind::Login => (format!("Revoke the link of {name}?"), "It no longer opens the dashboard."),
            TokenKind::Session => (
                format!("End this session of {name}?"),
                "Its browser is logged out at once. Whoever still has the token or the account can log in again.",
            ),
        };
        let wanted = if token.kind == TokenKind::Api { name.as_str() } else { token.id.as_str() };

        Some(Dialog {
            question,
            effect: effect.into(),
            command: words(&["token", "revoke", wanted]),
            is_destructive: true,
            ..Dialog::default()
        })
    }

    fn is_offered_to(grant: &Grant) -> bool {
        grant.role == AccessRole::Admin
    }
}

impl Revoke {
    pub(super) async fn perform(api: &Api, id: &str) -> Result<String> {
        api.accounts().revoke_token(RevokeTokenRequest { id: id.into() }).await?;
        Ok("The access is revoked.".into())
    }
}
