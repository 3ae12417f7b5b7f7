//! The kinds of callers that a connection shows, without a token.

use std::fmt;

use identity::Peer;
use proto::model::Role;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    Manager,
    Worker,
    /// A client on the unix socket. The mode of its file decides who may open it.
    Local,
    /// A client without a certificate, over TLS.
    Anonymous,
}

impl Caller {
    /// In the order in which error messages list them.
    const ALL: [Self; 4] = [Self::Manager, Self::Worker, Self::Local, Self::Anonymous];

    pub const fn of(peer: &Peer) -> Self {
        match peer {
            Peer::Node { role: Role::Manager, .. } => Self::Manager,
            Peer::Node { role: Role::Worker, .. } => Self::Worker,
            Peer::Local => Self::Local,
            Peer::Anonymous => Self::Anonymous,
        }
    }

    const fn plural(self) -> &'static str {
        match self {
            Self::Manager => "managers",
            Self::Worker => "workers",
            Self::Local => "local clients",
            Self::Anonymous => "clients without a certificate",
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manager => "a manager",
            Self::Worker => "a worker",
            Self::Local => "a local client",
            Self::Anonymous => "a client without a certificate",
        })
    }
}

/// A set of kinds of callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Callers(u8);

impl Callers {
    pub const MANAGER: Self = Self::only(Caller::Manager);
    pub const WORKER: Self = Self::only(Caller::Worker);
    pub const LOCAL: Self = Self::only(Caller::Local);
    pub const ANONYMOUS: Self = Self::only(Caller::Anonymous);

    const fn only(caller: Caller) -> Self {
        Self(1 << caller as u8)
    }

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub const fn admits(self, caller: Caller) -> bool {
        self.contains(Self::only(caller))
    }
}

impl fmt::Display for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let admitted = Caller::ALL.into_iter().filter(|caller| self.admits(*caller));
        let names = Vec::from_iter(admitted.map(Caller::plural));
        f.write_str(&names.join(" and "))
    }
}
