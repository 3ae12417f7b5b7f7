//! Hands a long list to a caller in the manager's own process, without copying it into messages and back.
//!
//! The call takes its usual way, so it meets the same checks. Both types are extensions of the call, which cannot cross a
//! connection.

use std::sync::Arc;

/// In a request: the caller wants a [`SharedList`] instead of messages. It has all rights, since nothing is redacted.
#[derive(Clone, Copy)]
pub struct WantsSharedList;

/// In the answer: the whole list, as the store holds it.
#[derive(Clone)]
pub struct SharedList<T>(pub Vec<Arc<T>>);
