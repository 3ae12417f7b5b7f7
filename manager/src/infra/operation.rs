//! Runs long operations with I/O on the leader, such as ACME orders. See `docs/internals/operations.md`.
//!
//! An *operation* is a piece of work that is recorded in the store, and an *attempt* is one try to finish it.
//! An [`Executor`] knows how one kind of operation is stored and carried out. This module decides when an
//! attempt starts, drops it if its operation is cancelled, and commits its progress and its result.
//!
//! Nothing is kept but the running attempts, so a new leader continues from the last saved progress.
//!
//! Invariant: an attempt writes only during its leader's term, and only while its operation is in the store.

pub mod repetition;

use std::fmt;
use std::panic::Location;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use raft_store::{Actor, Change, Kind, Tables, Transaction, UpdateError, Watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::repetition::Repetition;
use crate::infra::reconcile::LeaderContext;

/// The longest time between two passes. A backoff ends at a time of day, and clocks can be set.
const PASS_PERIOD: Duration = Duration::from_secs(30);

/// An operation whose result was not stored is still due, and must not be repeated in a tight loop.
const PAUSE_AFTER_LOST_RESULT: Duration = Duration::from_secs(10);

/// Stores and carries out one kind of operation.
pub trait Executor: Send + Sync + 'static {
    /// The operations' name in log lines.
    const NAME: &'static str;
    /// The most attempts that run at the same time.
    const MAX_CONCURRENT: usize;
    /// The kinds of objects whose changes can start, cancel or reschedule an operation.
    const WATCHES: &'static [Kind];

    /// Tells an operation from all others, including earlier ones for the same object.
    type Id: Clone + Eq + fmt::Display + Send + Sync;
    /// The stored state from which an attempt starts, including the progress of earlier attempts.
    type State: Send + Sync;
    type Output: Send + Sync;
    type Error: Send + Sync;

    /// Lists the unfinished operations, in the order in which they get free slots.
    fn list(&self, view: &Tables) -> Vec<(Self::Id, Due)>;

    /// Returns `None` if the operation has ended or was cancelled.
    fn load(&self, view: &Tables, id: &Self::Id) -> Option<Self::State>;

    /// Does the remaining work. It may be dropped at any `await`, so each step must be safe to repeat.
    fn attempt(
        &self,
        state: &Self::State,
        progress: &Progress<'_>,
    ) -> impl Future<Output = Result<Self::Output, Self::Error>> + Send;

    /// Writes the result of the attempt that started from `state`, and removes the operation.
    fn complete(&self, state: &Self::State, output: &Self::Output, tx: &mut Transaction);

    /// Writes the cause, and either sets the time of the next attempt or removes the operation.
    fn fail(&self, state: &Self::State, error: &Self::Error, tx: &mut Transaction);
}

/// When an operation's next attempt may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    Now,
    In(Duration),
}

#[derive(Debug, thiserror::Error)]
#[error("the operation was cancelled")]
pub struct Cancelled;

pub type SaveError = UpdateError<Cancelled>;

/// An attempt's way to write to the store.
pub struct Progress<'a> {
    context: &'a LeaderContext,
    is_cancelled: &'a (dyn Fn(&Tables) -> bool + Sync),
    repetition: &'a Repetition,
}

impl Progress<'_> {
    /// Commits `write`, unless the operation was cancelled or the term has ended.
    #[track_caller]
    pub fn save(
        &self,
        write: impl Fn(&mut Transaction) + Send + Sync,
    ) -> impl Future<Output = Result<(), SaveError>> {
        self.save_at(Location::caller(), write)
    }

    async fn save_at(
        &self,
        step: &'static Location<'static>,
        write: impl Fn(&mut Transaction) + Send + Sync,
    ) -> Result<(), SaveError> {
        self.repetition.before_saving(step).await;

        let guarded = |tx: &mut Transaction| {
            if (self.is_cancelled)(tx.base()) {
                return Err(Cancelled);
            }
            write(tx);
            Ok(())
        };
        self.context.store.update_as_leader(&Actor::System, self.context.term, guarded).await
    }
}

/// Runs the executor's operations until the term has ended.
pub async fn run<E: Executor>(context: LeaderContext, executor: E) {
    let driver = Driver {
        context: &context,
        executor: &executor,
        slots: Vec::new(),
        attempts: FuturesUnordered::new(),
    };
    context.term_ended.run_until_cancelled(driver.run()).await;
}

struct Driver<'a, E: Executor> {
    context: &'a LeaderContext,
    executor: &'a E,
    /// One for each of `attempts`.
    slots: Vec<Slot<E::Id>>,
    attempts: FuturesUnordered<BoxFuture<'a, E::Id>>,
}

struct Slot<Id> {
    id: Id,
    cancellation: CancellationToken,
}

impl<E: Executor> Driver<'_, E> {
    async fn run(mut self) {
        loop {
            // A new watch begins at the newest view, which includes the result of an attempt that has ended.
            let watch = self.context.store.watch_except_new_data();
            self.stop_cancelled(&watch.view);
            let next_pass = self.start_due(&watch.view);

            tokio::select! {
                Some(ended) = self.attempts.next() => self.slots.retain(|slot| slot.id != ended),
                () = until_changed(watch, E::WATCHES) => {}
                () = sleep(next_pass) => {}
            }
        }
    }

    fn stop_cancelled(&self, view: &Tables) {
        for slot in &self.slots {
            if self.executor.load(view, &slot.id).is_none() {
                slot.cancellation.cancel();
            }
        }
    }

    /// Fills the free slots, and returns the time until the next pass.
    fn start_due(&mut self, view: &Tables) -> Duration {
        let mut next_pass = PASS_PERIOD;
        for (id, due) in self.executor.list(view) {
            match due {
                Due::Now if self.may_start(&id) => self.start(view, id),
                Due::Now => {}
                Due::In(delay) => next_pass = next_pass.min(delay),
            }
        }
        next_pass
    }

    fn may_start(&self, id: &E::Id) -> bool {
        self.slots.len() < E::MAX_CONCURRENT && self.slots.iter().all(|slot| slot.id != *id)
    }

    fn start(&mut self, view: &Tables, id: E::Id) {
        let Self { context, executor, .. } = *self;
        let Some(state) = executor.load(view, &id) else { return };

        let cancellation = CancellationToken::new();
        self.slots.push(Slot { id: id.clone(), cancellation: cancellation.clone() });

        let attempt = async move {
            cancellation.run_until_cancelled(attempt_and_record(context, executor, &id, state)).await;
            id
        };
        self.attempts.push(attempt.boxed());
    }
}

async fn attempt_and_record<E: Executor>(
    context: &LeaderContext,
    executor: &E,
    id: &E::Id,
    mut state: E::State,
) {
    let is_cancelled = |view: &Tables| executor.load(view, id).is_none();
    let repetition = Repetition::of(E::NAME);
    let progress = Progress { context, is_cancelled: &is_cancelled, repetition: &repetition };

    while repetition.interrupts(attempt_once(executor, id, state, &progress)).await {
        let Some(saved) = executor.load(&context.store.view(), id) else { return };
        state = saved;
    }
}

async fn attempt_once<E: Executor>(executor: &E, id: &E::Id, state: E::State, progress: &Progress<'_>) {
    let result = executor.attempt(&state, progress).await;
    let record = |tx: &mut Transaction| match &result {
        Ok(output) => executor.complete(&state, output, tx),
        Err(error) => executor.fail(&state, error, tx),
    };

    match progress.save(record).await {
        Ok(()) | Err(UpdateError::Aborted(Cancelled)) => {}
        Err(error) => {
            tracing::warn!(%error, %id, "{}: cannot store the result of an attempt", E::NAME);
            sleep(PAUSE_AFTER_LOST_RESULT).await;
        }
    }
}

/// Returns when an object of one of `kinds` has changed, or the watch has fallen behind.
pub(crate) async fn until_changed(mut watch: Watch, kinds: &[Kind]) {
    let is_watched = |change: &Change| kinds.contains(&change.object().kind());
    while let Ok(commit) = watch.next().await {
        if commit.changes.iter().any(is_watched) {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
