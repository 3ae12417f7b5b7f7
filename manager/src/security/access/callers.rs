//! The kinds of callers that a connection shows, without a token.

use std::fmt;

use proto::model::Role;

/// A set of kinds of callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Callers(u8);

impl Callers {
    /// Clients on the unix socket. The mode of its file decides who may open it.
    pub const LOCAL: Self = Self(1);
    pub const MANAGER: Self = Self(1 << 1);
    pub const WORKER: Self = Self(1 << 2);
    /// Clients without a certificate, over TLS.
    pub const ANONYMOUS: Self = Self(1 << 3);

    /// The names for error messages, in the order in which they are listed there.
    const NAMES: [(Self, &'static str, &'static str); 4] = [
        (Self::MANAGER, "a manager", "managers"),
        (Self::WORKER, "a worker", "workers"),
        (Self::LOCAL, "a local client", "local clients"),
        (Self::ANONYMOUS, "a client without a certificate", "clients without a certificate"),
    ];

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub const fn of(role: Role) -> Self {
        match role {
            Role::Worker => Self::WORKER,
            Role::Manager => Self::MANAGER,
        }
    }

    /// The name of a set with one kind of callers.
    pub fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(one, ..)| *one == self).map_or("this caller", |(_, name, _)| name)
    }
}

impl fmt::Display for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Self::NAMES.iter().filter(|(one, ..)| self.contains(*one));
        let names: Vec<_> = names.map(|(_, _, plural)| *plural).collect();
        f.write_str(&names.join(" and "))
    }
}
