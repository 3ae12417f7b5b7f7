//! Images that the swarm holds itself. See `docs/internals/images.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use super::{Grant, ImageDigest, Meta, NodeId, Platform};

/// It leaves room for the registry within the 255 bytes of a repository.
const MAX_NAME_BYTES: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwarmImage {
    pub id: ImageDigest,
    pub meta: Meta,
    /// The full name without a tag under which it was first pushed. A name for the whole swarm replaces that of a stack.
    pub repository: String,
    /// The full names that lead to it now, each with the digest of the input from which it was built, or an empty text.
    pub tags: BTreeMap<String, String>,
    pub platform: Platform,
    pub holders: BTreeMap<NodeId, Holder>,
    /// The stacks to which it was given. See [`owners`](Self::owners).
    pub stacks: BTreeSet<String>,
    /// Other stacks that may run it by its digest, because its registry has served it to them.
    pub readers: BTreeSet<String>,
}

impl SwarmImage {
    /// The registry in the names that belong to one stack. It cannot exist (RFC 6761), so such a name hides no other image.
    pub const STACK_REGISTRY: &str = "stack.invalid";
    /// Marks, in its metadata, the failure of a lookup that the registry has refused.
    pub const DENIED_BY_REGISTRY: &str = "swarm-registry-denied";
    /// The same for a name or a tag that the registry does not have.
    pub const UNKNOWN_TO_REGISTRY: &str = "swarm-registry-lacks";
    /// The same for a registry that wants fewer requests. The value is the pause in seconds, if it has named one.
    pub const REGISTRY_IS_BUSY: &str = "swarm-registry-busy";

    /// One of its names, for messages.
    pub fn name(&self) -> &str {
        self.tags.keys().next().unwrap_or(&self.repository)
    }

    /// Returns the stack's own name for an image. The stack is the tag, since a repository allows fewer characters.
    pub fn name_in_stack(stack: &str, name: &str) -> String {
        let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let joined = Vec::from_iter(words).join("-").to_ascii_lowercase();
        let end = joined[joined.len().saturating_sub(MAX_NAME_BYTES)..].trim_start_matches('-');

        let repository = if end.is_empty() { "image" } else { end };
        format!("{}/{repository}:{stack}", Self::STACK_REGISTRY)
    }

    /// Returns the stack to which a full name with a tag belongs.
    pub fn stack_of_name(name: &str) -> Option<&str> {
        let (_, stack) = name.strip_prefix(Self::STACK_REGISTRY)?.strip_prefix('/')?.split_once(':')?;
        Some(stack)
    }

    /// The stacks to which the image belongs. Release 0.3 has recorded them only in the names of uploads.
    pub fn owners(&self) -> BTreeSet<&str> {
        let mut owners = BTreeSet::from_iter(self.stacks.iter().map(String::as_str));
        if self.is_of_stacks() {
            owners.extend(self.tags.keys().filter_map(|name| Self::stack_of_name(name)));
        }
        owners
    }

    /// Returns whether a token may list and run the image.
    pub fn is_open_to(&self, grant: &Grant) -> bool {
        let owners = self.owners();
        owners.is_empty() || owners.into_iter().any(|owner| grant.covers(Some(owner)))
    }

    /// Returns whether it has only ever had names of stacks.
    pub fn is_of_stacks(&self) -> bool {
        self.repository.split('/').next() == Some(Self::STACK_REGISTRY)
    }
}

/// The state of a node that is to keep a copy of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Lacks { since: SystemTime },
    Has,
}
