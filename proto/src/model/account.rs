//! Access tokens and their rights, and the settings of the dashboard. See `docs/internals/access.md`.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::SystemTime;

use super::{DashboardId, Meta, Policy, PolicyLimitId, Route, Sensitive, TokenId};

/// Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessRole {
    Viewer,
    Operator,
    Admin,
}

impl AccessRole {
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Admin];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub role: AccessRole,
    /// Empty: the whole swarm.
    pub stacks: BTreeSet<String>,
    /// An operator may run commands in tasks that have no power over their nodes.
    pub may_exec: bool,
}

impl Grant {
    /// The rights of the local socket and of managers.
    pub const FULL: Self = Self { role: AccessRole::Admin, stacks: BTreeSet::new(), may_exec: false };

    pub fn is_for_whole_swarm(&self) -> bool {
        self.stacks.is_empty()
    }

    /// Returns whether the grant applies to an object in `stack`.
    pub fn covers(&self, stack: Option<&str>) -> bool {
        self.is_for_whole_swarm() || stack.is_some_and(|stack| self.stacks.contains(stack))
    }

    /// Returns whether the grant allows commands in at least some tasks.
    pub fn allows_exec(&self) -> bool {
        self.may_exec || self.role == AccessRole::Admin
    }

    /// The stacks, separated by commas.
    pub fn stack_list(&self) -> String {
        Vec::from_iter(self.stacks.iter().map(String::as_str)).join(",")
    }

    /// Returns whether managers without [`StackRights`](crate::capabilities::Capability) would drop a part.
    pub fn needs_stack_rights(&self) -> bool {
        self.may_exec || self.stacks.len() > 1
    }
}

/// Such as "operator of stack shop with exec".
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.role.name())?;
        if !self.is_for_whole_swarm() {
            write!(f, " of stack {}", self.stack_list())?;
        }
        if self.may_exec {
            f.write_str(" with exec")?;
        }
        Ok(())
    }
}

/// The protections that an admin has given a service, a network or a list of users. A stack's token cannot loosen them.
///
/// It is stored by name and apart from that object, so that removing the object does not lift it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyLimit {
    pub id: PolicyLimitId,
    pub meta: Meta,
    /// For a network: the policy of a service that has none of its own.
    pub inbound: Policy,
    pub egress: Policy,
    /// The routes that an admin has closed, and the exceptions that an admin has made.
    pub routes: Vec<Route>,
    /// For a secret of `basic-auth`: digests of the removed users and of the replaced hashes, the newest last.
    pub revoked_logins: Vec<String>,
    /// The published ports whose clients an admin has restricted.
    pub ports: Vec<super::PortConfig>,
}

impl PolicyLimit {
    pub fn unlimited(id: PolicyLimitId) -> Self {
        Self {
            id,
            meta: Meta::default(),
            inbound: Policy::default(),
            egress: Policy::default(),
            routes: Vec::new(),
            revoked_logins: Vec::new(),
            ports: Vec::new(),
        }
    }

    pub const fn limits_policy(&self) -> bool {
        self.inbound.is_set() || self.egress.is_set() || !self.ports.is_empty()
    }

    pub const fn limits_routes(&self) -> bool {
        !self.routes.is_empty() || !self.revoked_logins.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub id: TokenId,
    pub meta: Meta,
    pub name: String,
    pub kind: TokenKind,
    pub grant: Grant,
    pub expires_at: Option<SystemTime>,
    /// The API token with which a login or a session was made.
    pub parent: Option<TokenId>,
    /// Set for a session from a sign-in through OIDC.
    pub person: Option<Person>,
    /// A restore has brought the token back, and it may have been revoked since the snapshot.
    pub is_suspended: bool,
    /// Up to an hour before its last use.
    pub last_used_at: Option<SystemTime>,
}

impl Token {
    /// The word in front of the name in the audit log.
    pub const fn kind_name(&self) -> &'static str {
        if self.person.is_some() { "user" } else { self.kind.name() }
    }

    pub fn has_expired(&self, now: SystemTime) -> bool {
        self.expires_at.is_some_and(|end| end <= now)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    pub issuer: String,
    /// The provider's lasting id for the person, whose name may change.
    pub subject: String,
    /// Only the groups that had a role at the time of the sign-in.
    pub groups: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Api,
    /// It can only be exchanged for a session, once.
    Login,
    /// A browser's session with the dashboard.
    Session,
}

impl TokenKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Api => "token",
            Self::Login => "login",
            Self::Session => "session",
        }
    }
}

/// It exists while the dashboard is switched on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dashboard {
    pub id: DashboardId,
    pub meta: Meta,
    pub listen: SocketAddr,
    /// A certificate chain and its key. Empty: each manager's own certificate.
    pub tls_pem: Sensitive<Vec<u8>>,
}

impl Dashboard {
    pub fn uses_tls(&self) -> bool {
        !self.listen.ip().is_loopback() || !self.tls_pem.expose().is_empty()
    }
}
