//! A proposal as it stands in the log: the same bytes are stored, replicated and applied.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prost::bytes::Bytes;

use super::change_set::Proposal;
use super::codec::{Malformed, decode_proposal};

#[derive(Clone)]
pub struct Command {
    pub(crate) bytes: Bytes,
    /// The decoded proposal, kept from the check until it is applied.
    checked: Option<Arc<Mutex<Option<Proposal>>>>,
}

impl Command {
    /// Wraps bytes that were checked before.
    pub(crate) const fn new(bytes: Bytes) -> Self {
        Self { bytes, checked: None }
    }

    /// Checks that the bytes can be decoded. Bytes that cannot would stop every replica when the entry is applied.
    pub(crate) fn check(bytes: Bytes) -> Result<Self, Malformed> {
        let proposal = decode_proposal(&bytes)?;
        Ok(Self::decoded(bytes, proposal))
    }

    /// Wraps bytes that are known to decode to `proposal`.
    pub(crate) fn decoded(bytes: Bytes, proposal: Proposal) -> Self {
        Self { bytes, checked: Some(Arc::new(Mutex::new(Some(proposal)))) }
    }

    pub(crate) fn proposal(&self) -> Result<Proposal, Malformed> {
        let checked = self.checked.as_ref();
        let checked = checked.and_then(|checked| checked.lock().take());
        checked.map_or_else(|| decode_proposal(&self.bytes), Ok)
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Command {}

// Only the length is shown, since the proposal may hold secrets.
impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
