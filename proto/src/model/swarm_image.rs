//! Images that the swarm holds itself. See `docs/internals/images.md`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::{ImageDigest, Meta, NodeId, Platform};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwarmImage {
    pub id: ImageDigest,
    pub meta: Meta,
    /// The full name without a tag under which it was first pushed.
    pub repository: String,
    /// The full names that lead to it now, each with the digest of the input from which it was built, or an empty text.
    pub tags: BTreeMap<String, String>,
    pub platform: Platform,
    pub holders: BTreeMap<NodeId, Holder>,
}

/// The state of a node that is to keep a copy of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Lacks { since: SystemTime },
    Has,
}
