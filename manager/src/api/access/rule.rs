//! One row of the access table, and the check of a token's role against it.
//!
//! A row begins with the least role, such as `operator("RemoveService")`. It is closed to the tokens of
//! stacks until a method such as [`Call::on`] gives it a [`Scope`].

use proto::model::{AccessRole, Token, TokenKind};

use super::complete::{self, Complete, Completer};
use super::redact::{self, Redact, Redactor};
use super::target::{self, FindTarget, Targeted};
use crate::rules::rights::needs_role;

/// The only call that a one-time login may make.
pub(super) const LOG_IN: &str = "LogIn";

#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub name: &'static str,
    /// The least role of a token that may make the call. `None`: no token may.
    pub role: Option<AccessRole>,
    /// The call's name in errors and in the audit log.
    pub action: &'static str,
    /// Set if it changes something, apart from a lease. Other calls are recorded only when they are refused.
    pub is_audited: bool,
    /// The name under which the audit log records that an admin has read a secret with this call.
    pub(super) discloses: Option<&'static str>,
    pub(super) completer: Option<Completer>,
    pub(super) scope: Scope,
    pub(super) redactor: Option<Redactor>,
}

/// Decides whether a token that is limited to a stack may make a call.
#[derive(Clone, Copy, Debug)]
pub(super) enum Scope {
    /// It may not.
    Swarm,
    /// It may. If the answer lists objects of stacks, the call's redactor removes those of the others.
    Shared,
    /// It may if the target of the request is in its stack.
    Target(FindTarget),
    /// It may, and the handler checks the request that follows in the tunnel. A token that may exec can make
    /// such a call whatever its role.
    Tunnel,
}

/// A call that no token may make.
pub(super) const fn internal(name: &'static str) -> Call {
    Call {
        name,
        role: None,
        action: name,
        is_audited: false,
        discloses: None,
        completer: None,
        scope: Scope::Swarm,
        redactor: None,
    }
}

pub(super) const fn viewer(name: &'static str) -> Call {
    Call { role: Some(AccessRole::Viewer), ..internal(name) }
}

pub(super) const fn operator(name: &'static str) -> Call {
    Call { role: Some(AccessRole::Operator), ..internal(name) }
}

pub(super) const fn admin(name: &'static str) -> Call {
    Call { role: Some(AccessRole::Admin), ..internal(name) }
}

impl Call {
    pub(super) fn check_role(&self, token: &Token) -> Result<(), String> {
        if token.kind == TokenKind::Login && self.name != LOG_IN {
            return Err("a one-time login only opens the dashboard".into());
        }
        let Some(role) = self.role else {
            let name = self.name;
            return Err(format!(
                "no token allows {name}: run the command on that machine, or use --host ssh://…"
            ));
        };

        if token.grant.role >= role {
            return Ok(());
        }

        let refusal = needs_role(self.action, role, &token.grant);
        match self.scope {
            Scope::Tunnel if token.grant.may_exec => Ok(()),
            Scope::Tunnel => Err(format!(
                "{refusal}; for \"task exec\" and \"port-forward\", an operator's token with --allow-exec is enough"
            )),
            Scope::Swarm | Scope::Shared | Scope::Target(_) => Err(refusal),
        }
    }

    pub(super) const fn audited(self, action: &'static str) -> Self {
        Self { action, is_audited: true, ..self }
    }

    pub(super) const fn named(self, action: &'static str) -> Self {
        Self { action, ..self }
    }

    pub(super) const fn shared(self) -> Self {
        Self { scope: Scope::Shared, ..self }
    }

    pub(super) const fn on<Request: Targeted>(self) -> Self {
        Self { scope: Scope::Target(target::find::<Request>), ..self }
    }

    /// Like [`on`](Self::on), for a request that may leave its stack out.
    pub(super) const fn in_stack<Request: Targeted + Complete>(self) -> Self {
        Self { completer: Some(complete::encoded::<Request>), ..self.on::<Request>() }
    }

    pub(super) const fn discloses(self, action: &'static str) -> Self {
        Self { discloses: Some(action), ..self }
    }

    pub(super) const fn or_exec(self) -> Self {
        Self { scope: Scope::Tunnel, ..self }
    }

    pub(super) const fn redacts<Response: Redact>(self) -> Self {
        Self { redactor: Some(redact::encoded::<Response>), ..self }
    }
}
