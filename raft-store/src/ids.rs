//! The identifiers of Raft that all layers of the store share.

/// The id of a member of the Raft group. It is random, and never used again.
pub type RaftId = u64;

/// A Raft term: at most one manager leads in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);
