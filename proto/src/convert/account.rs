//! Converts access tokens and the settings of the dashboard.

use super::enums::enum_in;
use super::scalar::{each, id, meta_in, meta_out, optional_id, parse, required, time_in, time_out};
use super::{Error, Within};
use crate::account as wire;
use crate::model::{Dashboard, Grant, Person, Policy, PolicyLimit, PortConfig, Sensitive, Token};

impl TryFrom<wire::Grant> for Grant {
    type Error = Error;

    fn try_from(grant: wire::Grant) -> Result<Self, Error> {
        Ok(Self {
            role: enum_in::<wire::Role, _>("role", grant.role)?,
            stacks: optional_id(grant.stack).into_iter().chain(grant.more_stacks).collect(),
            may_exec: grant.may_exec,
        })
    }
}

impl From<&Grant> for wire::Grant {
    fn from(grant: &Grant) -> Self {
        let mut stacks = grant.stacks.iter().cloned();
        Self {
            role: wire::Role::from(grant.role).into(),
            stack: stacks.next().unwrap_or_default(),
            more_stacks: stacks.collect(),
            may_exec: grant.may_exec,
        }
    }
}

impl TryFrom<wire::PolicyLimit> for PolicyLimit {
    type Error = Error;

    fn try_from(limit: wire::PolicyLimit) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", limit.id)?,
            meta: meta_in(limit.meta)?,
            inbound: Policy::try_from(limit.inbound).within("inbound")?,
            egress: Policy::try_from(limit.egress).within("egress")?,
            routes: super::route::routes_in(limit.routes, Vec::new())?,
            revoked_logins: limit.revoked_logins,
            ports: each("ports", limit.ports, PortConfig::try_from)?,
        })
    }
}

impl From<&PolicyLimit> for wire::PolicyLimit {
    fn from(limit: &PolicyLimit) -> Self {
        Self {
            id: limit.id.to_string(),
            meta: meta_out(&limit.meta),
            inbound: (&limit.inbound).into(),
            egress: (&limit.egress).into(),
            routes: limit.routes.iter().map(Into::into).collect(),
            revoked_logins: limit.revoked_logins.clone(),
            ports: limit.ports.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<wire::Token> for Token {
    type Error = Error;

    fn try_from(token: wire::Token) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", token.id)?,
            meta: meta_in(token.meta)?,
            name: token.name,
            kind: enum_in::<wire::token::Kind, _>("kind", token.kind)?,
            grant: required("grant", token.grant)?.try_into().within("grant")?,
            expires_at: time_in("expires_at", token.expires_at)?,
            parent: optional_id(token.parent_id),
            person: token.person.map(Person::from),
            is_suspended: token.suspended,
            last_used_at: time_in("last_used_at", token.last_used_at)?,
        })
    }
}

impl From<&Token> for wire::Token {
    fn from(token: &Token) -> Self {
        Self {
            id: token.id.to_string(),
            meta: meta_out(&token.meta),
            name: token.name.clone(),
            kind: wire::token::Kind::from(token.kind).into(),
            grant: Some((&token.grant).into()),
            expires_at: token.expires_at.and_then(time_out),
            parent_id: token.parent.as_ref().map(ToString::to_string).unwrap_or_default(),
            person: token.person.clone().map(wire::Person::from),
            suspended: token.is_suspended,
            last_used_at: token.last_used_at.and_then(time_out),
        }
    }
}

impl From<wire::Person> for Person {
    fn from(wire::Person { issuer, subject, groups }: wire::Person) -> Self {
        Self { issuer, subject, groups }
    }
}

impl From<Person> for wire::Person {
    fn from(Person { issuer, subject, groups }: Person) -> Self {
        Self { issuer, subject, groups }
    }
}

impl TryFrom<wire::Dashboard> for Dashboard {
    type Error = Error;

    fn try_from(dashboard: wire::Dashboard) -> Result<Self, Error> {
        Ok(Self {
            id: id("id", dashboard.id)?,
            meta: meta_in(dashboard.meta)?,
            listen: parse("listen_addr", &dashboard.listen_addr, "an IP address and a port")?,
            tls_pem: Sensitive::new(dashboard.tls_pem),
        })
    }
}

impl From<&Dashboard> for wire::Dashboard {
    fn from(dashboard: &Dashboard) -> Self {
        Self {
            id: dashboard.id.to_string(),
            meta: meta_out(&dashboard.meta),
            listen_addr: dashboard.listen.to_string(),
            tls_pem: dashboard.tls_pem.expose().clone(),
        }
    }
}

impl wire::audit_entry::Outcome {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Refused => "refused",
        }
    }
}

impl crate::stats::Query {
    /// Returns whether the query selects an object in `stack`.
    pub fn covers(&self, stack: Option<&str>) -> bool {
        let is_named = |stack: &str| self.stack == stack || self.more_stacks.iter().any(|it| it == stack);
        self.stack.is_empty() || stack.is_some_and(is_named)
    }
}
