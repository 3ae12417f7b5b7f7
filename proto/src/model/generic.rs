//! Generic resources: things of a node that the swarm only counts, such as GPUs or licences.

use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GenericResource {
    /// One certain thing: `gpu=UUID1`.
    Named { kind: String, name: String },
    /// A number of things that are all alike: `ssd=3`.
    Discrete { kind: String, count: u64 },
}

impl GenericResource {
    /// Reads `<kind>=<number>` or `<kind>=<name>`.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, value) =
            text.split_once('=').map(|(kind, value)| (kind.trim().to_owned(), value.trim()))?;
        if kind.is_empty() || value.is_empty() {
            return None;
        }
        match value.parse::<i64>() {
            Ok(count) => Some(Self::Discrete { kind, count: count.try_into().ok()? }),
            Err(_) => Some(Self::Named { kind, name: value.into() }),
        }
    }

    pub fn kind(&self) -> &str {
        match self {
            Self::Named { kind, .. } | Self::Discrete { kind, .. } => kind,
        }
    }

    pub const fn count(&self) -> u64 {
        match self {
            Self::Named { .. } => 1,
            Self::Discrete { count, .. } => *count,
        }
    }
}

impl fmt::Display for GenericResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named { kind, name } => write!(f, "{kind}={name}"),
            Self::Discrete { kind, count } => write!(f, "{kind}={count}"),
        }
    }
}
