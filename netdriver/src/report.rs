//! The result of one [`ensure`](crate::Netdriver::ensure): the changes that it made and the errors that it met.

use std::fmt;

use crate::error::Error;
use crate::key::{NetworkKey, SandboxKey};
use crate::plan::Action;

/// The part of the node that an error concerns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// The node as a whole: the host's namespace or the directory of namespaces.
    Host,
    Gateway,
    Network(NetworkKey),
    Sandbox(SandboxKey),
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host => f.write_str("host"),
            Self::Gateway => f.write_str("gateway"),
            Self::Network(key) => write!(f, "network {key}"),
            Self::Sandbox(key) => write!(f, "sandbox {key}"),
        }
    }
}

/// The result of one unit of work, whose errors concern the same part of the node.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Outcome {
    pub changes: Vec<Action>,
    pub errors: Vec<Error>,
}

impl Outcome {
    pub fn append(&mut self, other: Self) {
        self.changes.extend(other.changes);
        self.errors.extend(other.errors);
    }
}

#[derive(Debug, Default)]
#[must_use]
pub struct Report {
    /// The changes to the kernel, in order; empty if everything was as desired.
    pub changes: Vec<Action>,
    /// Everything that failed. An error in one part does not keep the driver from the others.
    pub errors: Vec<(Subject, Error)>,
}

impl Report {
    pub(crate) fn new(subject: &Subject, result: Result<Outcome, Error>) -> Self {
        match result {
            Ok(Outcome { changes, errors }) => {
                let errors = errors.into_iter().map(|error| (subject.clone(), error)).collect();
                Self { changes, errors }
            }
            Err(error) => Self { changes: Vec::new(), errors: vec![(subject.clone(), error)] },
        }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.changes.extend(other.changes);
        self.errors.extend(other.errors);
    }
}
