//! Access tokens, their limits, and the settings of the dashboard.

use std::sync::Arc;

use proto::model::{Dashboard, PolicyLimit, PolicyLimitId, Token, TokenId, TokenKind};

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
        match tables.tokens().find(is_twin).filter(|_| self.kind == TokenKind::Api) {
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

impl Rules for PolicyLimit {
    fn limit(&self, _tables: &Tables) -> usize {
        1 << 20
    }
}

impl Tables {
    pub fn policy_limit(&self, id: &PolicyLimitId) -> Option<&Arc<PolicyLimit>> {
        self.objects.policy_limits.get(id)
    }

    pub fn token(&self, id: &TokenId) -> Option<&Arc<Token>> {
        self.objects.tokens.get(id)
    }

    pub fn tokens(&self) -> impl Iterator<Item = &Arc<Token>> {
        self.objects.tokens.values()
    }

    /// `None` while the dashboard is switched off.
    pub fn dashboard(&self) -> Option<&Arc<Dashboard>> {
        self.objects.dashboards.values().next()
    }
}
