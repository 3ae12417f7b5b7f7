//! The rounds that linearizable reads share.
//!
//! A read costs a message to a majority of the managers, so all reads that are requested during a round wait for the
//! next one. That holds both on the manager that reads and on the leader. `read_index` makes the requests.
//!
//! Invariant: a request is answered by a round that began after it came.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "the swarm does not have a leader with a majority (waited {} s): most managers must be up and reach each other", .0.as_secs()
    )]
    NoQuorum(Duration),
    #[error("this manager lags behind the others and has not caught up within {} s: check its connection to them", .0.as_secs())]
    Behind(Duration),
    #[error("this manager has stopped: use another one, or see \"swarmctl info\"")]
    Stopped,
}

/// A series of rounds. All requests of a round get the same answer `T`.
pub(crate) struct Rounds<T: Clone> {
    /// The next round, which has not begun.
    next: Arc<Mutex<Option<Round<T>>>>,
    /// Held by the round in progress.
    turn: Arc<tokio::sync::Mutex<()>>,
}

type Round<T> = Shared<BoxFuture<'static, T>>;

impl<T: Clone> Default for Rounds<T> {
    fn default() -> Self {
        Self { next: Arc::default(), turn: Arc::default() }
    }
}

impl<T: Clone + Send + Sync + 'static> Rounds<T> {
    /// Waits for the answer of the next round. If there is no next round yet, `ask` becomes that round.
    pub(crate) async fn join(&self, ask: impl Future<Output = T> + Send + 'static) -> T {
        let round = {
            let mut next = self.next.lock();
            next.get_or_insert_with(|| self.round(ask)).clone()
        };
        round.await
    }

    fn round(&self, ask: impl Future<Output = T> + Send + 'static) -> Round<T> {
        // The reference is weak, since the round itself is stored there until it begins.
        let (next, turn) = (Arc::downgrade(&self.next), self.turn.clone());
        let round = async move {
            let _turn = turn.lock().await;
            // Later requests may know of commits that this round does not see.
            let begun = next.upgrade().and_then(|next| next.lock().take());
            drop(begun);
            ask.await
        };
        round.boxed().shared()
    }
}

/// The rounds for reads of this manager, and those that it serves as the leader.
#[derive(Default)]
pub(crate) struct ReadRounds {
    pub(crate) from_clients: Rounds<Result<u64, Error>>,
    pub(crate) as_leader: Rounds<Option<u64>>,
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::future::join_all;
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_share_rounds_and_none_joins_a_round_that_has_begun() {
        let (rounds, begun) = (Rounds::default(), Arc::new(AtomicU32::new(0)));
        let request = || {
            let begun = begun.clone();
            rounds.join(async move {
                let number = begun.fetch_add(1, Ordering::Relaxed);
                sleep(Duration::from_secs(1)).await;
                number
            })
        };
        let late = |after| async move {
            sleep(Duration::from_millis(after)).await;
            request().await
        };
        let rounds_of = join_all((0..50).map(late)).await;
        assert_eq!(rounds_of[0], 0, "the first request waits for no other round");
        assert!(rounds_of[1..].iter().all(|round| *round == 1), "{rounds_of:?}");
        assert_eq!(request().await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn an_abandoned_round_does_not_block_the_next_one() {
        let rounds = Rounds::default();
        let hangs = rounds.join(std::future::pending::<u32>());
        assert!(timeout(Duration::from_secs(1), hangs).await.is_err());
        // The round that has begun was abandoned; this request is served by the next one.
        let answered = timeout(Duration::from_secs(1), rounds.join(async { 7 })).await;
        assert_eq!(answered, Ok(7));
    }
}
