//! The metadata of every object.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::Labels;

/// Written by the store alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// Index of the Raft entry that last changed the object; 0 before the first commit.
    pub version: u64,
    pub created_at: SystemTime,
    pub updated_at: SystemTime,
}

impl Default for Meta {
    fn default() -> Self {
        Self { version: 0, created_at: SystemTime::UNIX_EPOCH, updated_at: SystemTime::UNIX_EPOCH }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Annotations {
    pub name: String,
    pub labels: Labels,
}

impl Annotations {
    /// The stack that the object belongs to.
    pub fn stack(&self) -> Option<&str> {
        self.labels.get(super::STACK_LABEL).map(String::as_str).filter(|stack| !stack.is_empty())
    }
}

/// A driver by name, with options that only the driver understands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Driver {
    pub name: String,
    pub options: BTreeMap<String, String>,
}
