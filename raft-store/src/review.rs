//! Lets the layer in front of an API see every update that a call makes, so that no handler can forget a check.

use std::sync::Arc;

use crate::Transaction;

pub trait Reviewer: Send + Sync {
    /// Runs before each proposal, and may add to it. An error refuses the update, with this reason.
    fn review(&self, tx: &mut Transaction) -> Result<(), String>;

    /// Returns whether [`review`](Self::review) would accept the transaction that `trial` makes. It calls `trial` only if the
    /// answer depends on it.
    fn permits(&self, trial: &dyn Fn() -> Option<Transaction>) -> bool;

    /// The last reviewed transaction was committed.
    fn committed(&self);
}

tokio::task_local! {
    static REVIEWER: Arc<dyn Reviewer>;
}

/// Runs `call`, and shows its updates to `reviewer`. This does not extend to tasks that the call spawns.
pub fn scope<F: Future>(reviewer: Arc<dyn Reviewer>, call: F) -> impl Future<Output = F::Output> {
    REVIEWER.scope(reviewer, call)
}

/// Asks the reviewer of this call, if it has one.
pub fn permits(trial: &dyn Fn() -> Option<Transaction>) -> bool {
    current().is_none_or(|reviewer| reviewer.permits(trial))
}

pub(crate) fn current() -> Option<Arc<dyn Reviewer>> {
    REVIEWER.try_with(Arc::clone).ok()
}
