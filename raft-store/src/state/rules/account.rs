//! Access tokens, their limits, and the settings of the dashboard.

use std::sync::Arc;

use proto::model::{Dashboard, OidcProvider, PolicyLimit, Token, TokenKind};

use super::{Check, Rules};
use crate::state::object::Kind;
use crate::state::tables::Tables;
use crate::state::violation::Violation;

impl Rules for Token {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 14
    }

    /// The audit log tells API tokens apart by their names.
    fn check_unique(&self, tables: &Tables) -> Check {
        let is_twin =
            |other: &&Arc<Token>| other.kind == TokenKind::Api && other.name.eq_ignore_ascii_case(&self.name);
        match tables.tokens().iter().find(is_twin).filter(|_| self.kind == TokenKind::Api) {
            Some(twin) => Err(Violation::NameTaken {
                kind: Kind::Token,
                name: twin.name.clone(),
                by: (&twin.id).into(),
            }),
            None => Ok(()),
        }
    }
}

impl Rules for Dashboard {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }
}

impl Rules for OidcProvider {
    fn limit(&self, _tables: &Tables) -> usize {
        1
    }
}

impl Rules for PolicyLimit {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 20
    }
}
