//! Runs updates: calls the closure on a view, proposes its change set, and repeats both on a newer view after a
//! conflict.

use std::time::Duration;

use tokio::time::timeout;

use super::Store;
use crate::actor::Actor;
use crate::ids::Term;
use crate::read::Error as ReadError;
use crate::state::change_set::ProposalId;
use crate::state::machine::Outcome;
use crate::transaction::Transaction;
use crate::update::Error;

/// The number of times that a closure runs before its update fails with a conflict.
const MAX_ATTEMPTS: usize = 32;

/// The time limit for this manager to catch up with the answer of the leader. It may just have been cut off.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until this manager has everything that was committed, and returns whether its view is newer than `base`.
async fn catches_up(store: &Store, base: u64) -> Result<bool, ReadError> {
    store.linearize().await?;
    Ok(store.view().index() > base)
}

pub(super) async fn update<T: Send, E>(
    store: &Store,
    actor: &Actor,
    term: Option<Term>,
    mut ids: impl FnMut() -> ProposalId + Send,
    mut change: impl FnMut(&mut Transaction) -> Result<T, E> + Send,
) -> Result<T, Error<E>> {
    let mut latest = None;
    let mut attempt = |transaction: &mut Transaction| {
        latest = Some(change(transaction)?);
        Ok(())
    };
    repeat(store, actor, term, &mut ids, &mut attempt).await?;
    Ok(latest.expect("an update succeeds only after its closure has"))
}

/// Takes trait objects, because hundreds of callers would each get a copy of this loop otherwise.
async fn repeat<E>(
    store: &Store,
    actor: &Actor,
    term: Option<Term>,
    ids: &mut (dyn FnMut() -> ProposalId + Send),
    change: &mut (dyn FnMut(&mut Transaction) -> Result<(), E> + Send),
) -> Result<(), Error<E>> {
    let mut current = term.is_some();
    for _ in 0..MAX_ATTEMPTS {
        let view = store.view();
        let base = view.index();
        let mut transaction = Transaction::new(view, store.now());
        match change(&mut transaction) {
            Ok(()) => {}
            // The reason may be outdated, such as a name that was in use, and another client may know that already.
            // Without a quorum the present view has to suffice.
            Err(_)
                if !std::mem::replace(&mut current, true)
                    && catches_up(store, base).await.unwrap_or(false) =>
            {
                continue;
            }
            Err(error) => return Err(Error::Aborted(error)),
        }
        if transaction.is_outdated() {
            return Err(Error::Conflict);
        }
        actor.review(&mut transaction).map_err(Error::Denied)?;
        let writes = transaction.writes_something();
        let Some(proposal) = transaction.into_proposal(ids(), term) else {
            // The update changes nothing in this view, but another manager may have changed the objects since.
            if writes && !std::mem::replace(&mut current, true) && catches_up(store, base).await? {
                continue;
            }
            return Ok(());
        };
        match store.propose(proposal).await? {
            Outcome::Applied { index } => {
                actor.committed();
                if timeout(CATCH_UP_TIMEOUT, store.applied(index)).await.is_err() {
                    tracing::warn!(
                        index,
                        "the change is made, but this manager lags behind: check its connection to the leader"
                    );
                }
                return Ok(());
            }
            Outcome::Conflict { index } | Outcome::Forgotten { index } => {
                if timeout(CATCH_UP_TIMEOUT, store.applied(index)).await.is_err() {
                    return Err(Error::NoQuorum(CATCH_UP_TIMEOUT));
                }
                tokio::task::yield_now().await;
            }
            Outcome::Violated(violation) => return Err(Error::Violated(violation)),
            Outcome::Deposed => return Err(Error::LostLeadership),
        }
    }
    Err(Error::Conflict)
}
