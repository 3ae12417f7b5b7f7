//! Reviews each update that a call makes: checks its content, and adds its entry for the audit log.

use std::sync::atomic::{AtomicBool, Ordering};

use proto::account::audit_entry::Outcome;
use proto::model::Grant;
use raft_store::{Reviewer, Transaction};

use super::content;
use crate::audit::{self, Attempt};

pub(super) struct CallReview {
    pub attempt: Attempt,
    /// `None` for a caller who may write anything.
    limited_to: Option<Grant>,
    needs_entry: AtomicBool,
}

impl CallReview {
    pub fn new(attempt: Attempt, limited_to: Option<Grant>, is_audited: bool) -> Self {
        Self { attempt, limited_to, needs_entry: AtomicBool::new(is_audited) }
    }
}

impl Reviewer for CallReview {
    fn review(&self, tx: &mut Transaction) -> Result<(), String> {
        if let Some(grant) = &self.limited_to {
            content::check(tx, grant)?;
        }
        if self.needs_entry.load(Ordering::Relaxed) {
            let changes = Vec::from_iter(tx.changes().filter(|change| change.before != change.after));
            if !changes.is_empty() {
                tx.audit(self.attempt.entry(tx.now(), Outcome::Done, &audit::describe(&changes)));
            }
        }
        Ok(())
    }

    fn is_unlimited(&self) -> bool {
        self.limited_to.is_none()
    }

    fn committed(&self) {
        self.needs_entry.store(false, Ordering::Relaxed);
    }
}
