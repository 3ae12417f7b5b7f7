//! Runs a control loop: takes work items from a queue, plans actions for them and commits the actions.
//!
//! Each loop is a [`Reconciler`]: it names the work items that a change concerns, plans them without side effects, and
//! writes one action into a transaction. This module decides when that happens: at once after a commit that concerns
//! the loop, at the wake-up times that a plan has set, and every 30 seconds for everything. Changes that arrive while a
//! commit is in flight are planned together afterwards. Actions travel in log entries of bounded size; those that the
//! store refuses are planned again later, from a newer view, and hold up no others. In a large swarm, `pacing` and a
//! longer time between full passes limit the share of the CPU that planning takes.
//!
//! Nothing is kept but the queue and these times: the next full pass makes up for a lost event, and a new leader
//! starts with a full pass.

pub(crate) mod loop_metrics;
mod pacing;
mod wake_ups;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use proto::Clock;
use raft_store::{
    Actor, Change, Commit, Lagged, Object, Store, Tables, Term, Transaction, UpdateError, Watch,
};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::pacing::Pacing;
use self::wake_ups::WakeUps;

/// The time between two passes over everything.
const FULL_PASS_PERIOD: Duration = Duration::from_secs(30);
/// In a large swarm, the time until the next full pass is this multiple of the time that the last one took to plan.
const FULL_PASS_FACTOR: u32 = 100;

/// With more tasks and nodes than this, a plan may take long enough to delay heartbeats.
const LARGE_SWARM_OBJECTS: usize = 5000;

/// The most actions in one entry of the log: larger entries would replicate slowly.
const ACTIONS_PER_ENTRY: usize = 1000;

/// The first retry is quick, as most refusals are conflicts; a lasting refusal costs one plan every two seconds.
const RETRY_DELAYS: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(20))
    .with_max_delay(MAX_RETRY_DELAY)
    .without_max_times();
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// The decisions of one control loop.
pub trait Reconciler: Send + Sync + 'static {
    /// The loop's name in log lines.
    const NAME: &'static str;
    /// A unit that is planned on its own: usually the id of an object.
    type Item: Ord + Clone + Send + Sync;
    type Action: fmt::Debug + Send + Sync;

    /// Returns the work items that `change` concerns. `view` is the state after the change.
    fn affected(&self, change: &Change, view: &Tables) -> Vec<Self::Item>;

    /// Plans the work items, without side effects. Once the actions are committed, planning again returns none.
    fn plan(
        &self,
        view: &Tables,
        items: &WorkItems<Self::Item>,
        now: SystemTime,
    ) -> Plan<Self::Item, Self::Action>;

    /// Like `plan`, while the swarm's time is ahead of the wall clock by `lead`. That matters only for times of day.
    fn plan_with_lead(
        &self,
        view: &Tables,
        items: &WorkItems<Self::Item>,
        now: SystemTime,
        _lead: Duration,
    ) -> Plan<Self::Item, Self::Action> {
        self.plan(view, items, now)
    }

    /// Writes the action. `tx` may be newer than the view that was planned from: writes nothing if the action no longer
    /// applies to it.
    fn apply(&self, action: &Self::Action, now: SystemTime, tx: &mut Transaction);

    /// Logs an action that destroys or cuts off something, with its reason. It is called after the commit, and `view`
    /// shows whether the action has still applied.
    fn log(&self, _action: &Self::Action, _view: &Tables) {}
}

/// The work items to plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WorkItems<I> {
    All,
    Only(BTreeSet<I>),
}

#[derive(Debug)]
pub struct Plan<I, A> {
    pub actions: Vec<A>,
    /// The times at which work items are planned again even if nothing has changed.
    pub wake_ups: Vec<(SystemTime, I)>,
}

impl<I, A> Default for Plan<I, A> {
    fn default() -> Self {
        Self { actions: Vec::new(), wake_ups: Vec::new() }
    }
}

/// Returns both versions of a changed object, for example `versions(change, Object::as_task)`.
pub fn versions<'c, T>(
    change: &'c Change,
    of_kind: impl Fn(&'c Object) -> Option<&'c Arc<T>>,
) -> (Option<&'c Arc<T>>, Option<&'c Arc<T>>) {
    (change.before.as_ref().and_then(&of_kind), change.after.as_ref().and_then(&of_kind))
}

/// The store, term and clock for a loop of the leader, during one term.
#[derive(Clone)]
pub struct LeaderContext {
    pub store: Store,
    pub term: Term,
    pub clock: Clock,
    /// Cancelled when this manager's term has ended.
    pub term_ended: CancellationToken,
}

/// Runs the loop until the term has ended.
pub async fn run<R: Reconciler>(context: LeaderContext, reconciler: R) {
    let term_ended = context.term_ended.clone();
    let driver = Driver {
        watch: context.store.watch_except_new_data(),
        context,
        reconciler,
        queue: WorkItems::All,
        wake_ups: WakeUps::default(),
        pacing: Pacing::default(),
        next_full_pass: Instant::now() + FULL_PASS_PERIOD,
        refused: WorkItems::default(),
        retry: Retry::default(),
    };
    tokio::select! {
        () = term_ended.cancelled() => {}
        () = driver.run() => {}
    }
    tracing::debug!("{} ends with its term", R::NAME);
}

struct Driver<R: Reconciler> {
    context: LeaderContext,
    reconciler: R,
    watch: Watch,
    /// The work items to plan now.
    queue: WorkItems<R::Item>,
    wake_ups: WakeUps<R::Item>,
    pacing: Pacing<R::Item>,
    next_full_pass: Instant,
    /// Work items of which the store has refused an action. They are planned again at `retry.at`.
    refused: WorkItems<R::Item>,
    retry: Retry,
}

struct Retry {
    delays: ExponentialBackoff,
    at: Option<Instant>,
}

impl Default for Retry {
    fn default() -> Self {
        Self { delays: RETRY_DELAYS.build(), at: None }
    }
}

/// The term has ended, or the store has stopped.
struct TermEnded;

impl<R: Reconciler> Driver<R> {
    async fn run(mut self) {
        loop {
            self.queue_due_items();
            if self.queue.is_empty() {
                let wake_up = self.next_wake_up();
                tokio::select! {
                    commit = self.watch.next() => self.queue_affected_items(commit),
                    () = sleep_until(wake_up) => {}
                    () = sleep_until(self.next_full_pass) => self.queue = WorkItems::All,
                }
            } else if let Err(TermEnded) = self.reconcile().await {
                return;
            }
        }
    }

    /// Queues what commits, wake-up times and retries have made due meanwhile. Paused work items get a wake-up time instead.
    fn queue_due_items(&mut self) {
        self.queue_new_commits();
        for item in self.wake_ups.take_due(self.context.clock.now()) {
            self.queue.insert(item);
        }
        if self.retry.at.is_some_and(|at| at <= Instant::now()) {
            self.retry.at = None;
            self.queue.extend(std::mem::take(&mut self.refused));
        }
        if let WorkItems::Only(items) = &mut self.queue {
            self.wake_ups.add(self.pacing.take_paused(items, self.context.clock.now()));
        }
    }

    /// The next time at which there is something to do even if nothing changes.
    fn next_wake_up(&self) -> Instant {
        let now = self.context.clock.now();
        let planned = self.wake_ups.next().map(|at| at.duration_since(now).unwrap_or_default());
        let planned = Instant::now() + planned.unwrap_or(FULL_PASS_PERIOD);
        self.retry.at.map_or(planned, |retry| retry.min(planned))
    }

    fn queue_new_commits(&mut self) {
        while let Some(commit) = self.watch.try_next().transpose() {
            self.queue_affected_items(commit);
        }
    }

    fn queue_affected_items(&mut self, commit: Result<Arc<Commit>, Lagged>) {
        match commit {
            Ok(commit) => {
                let affected = |change| self.reconciler.affected(change, &commit.view);
                commit.changes.iter().flat_map(affected).for_each(|item| self.queue.insert(item));
            }
            Err(lagged) => {
                tracing::debug!("{} {lagged}: it plans everything", R::NAME);
                self.watch = self.context.store.watch_except_new_data();
                self.queue = WorkItems::All;
            }
        }
    }

    /// Plans the queue and commits the actions.
    async fn reconcile(&mut self) -> Result<(), TermEnded> {
        let items = std::mem::take(&mut self.queue);
        let now = self.context.clock.now();
        let plan = self.plan(&items, now);
        self.wake_ups.replace(&items, plan.wake_ups);
        let is_complete = self.commit(&plan.actions, now).await?;
        loop_metrics::record_outcome(R::NAME, is_complete);
        if is_complete {
            if self.refused.is_empty() {
                self.retry.delays = RETRY_DELAYS.build();
            }
        } else {
            self.refused.extend(items);
            let delay = self.retry.delays.next().unwrap_or(MAX_RETRY_DELAY);
            self.retry.at = Some(Instant::now() + delay);
        }
        Ok(())
    }

    /// Plans the work items. A slow plan delays their next one.
    fn plan(&mut self, items: &WorkItems<R::Item>, now: SystemTime) -> Plan<R::Item, R::Action> {
        let (view, start) = (self.context.store.view(), Instant::now());
        let plan = without_blocking_others(&view, || match self.context.store.clock_lead() {
            Some(lead) => self.reconciler.plan_with_lead(&view, items, now, lead),
            None => self.reconciler.plan(&view, items, now),
        });
        let took = start.elapsed();
        loop_metrics::record_plan(R::NAME, took, plan.actions.len());
        match items {
            WorkItems::All => self.next_full_pass = start + FULL_PASS_PERIOD.max(took * FULL_PASS_FACTOR),
            WorkItems::Only(items) => self.pacing.record(items, now, took, plan.actions.len()),
        }
        plan
    }

    /// Returns whether all actions were committed. A batch that is refused is split, so that a bad action holds up only
    /// itself.
    async fn commit(&mut self, actions: &[R::Action], now: SystemTime) -> Result<bool, TermEnded> {
        let mut all_committed = true;
        let mut batches: Vec<&[R::Action]> = actions.chunks(ACTIONS_PER_ENTRY).rev().collect();
        while let Some(batch) = batches.pop() {
            // Each unread commit keeps its version of the store in memory.
            self.queue_new_commits();
            let Err(error) = self.commit_batch(batch, now).await else { continue };
            match error {
                UpdateError::LostLeadership | UpdateError::Stopped => return Err(TermEnded),
                UpdateError::Violated(_) | UpdateError::TooLarge { .. } if batch.len() > 1 => {
                    let (first, second) = batch.split_at(batch.len() / 2);
                    batches.extend([second, first]);
                }
                error => {
                    let count = batch.len();
                    tracing::warn!(%error, "{}: {count} actions were not committed and are planned again", R::NAME);
                    all_committed = false;
                }
            }
        }
        Ok(all_committed)
    }

    async fn commit_batch(
        &self,
        batch: &[R::Action],
        now: SystemTime,
    ) -> Result<(), UpdateError<Infallible>> {
        tracing::trace!(?batch, "{} commits", R::NAME);
        let write = |tx: &mut Transaction| {
            batch.iter().for_each(|action| self.reconciler.apply(action, now, tx));
            Ok(())
        };
        self.context.store.update_as_leader(&Actor::System, self.context.term, write).await?;

        let view = self.context.store.view();
        batch.iter().for_each(|action| self.reconciler.log(action, &view));
        Ok(())
    }
}

/// In a large swarm, hands the runtime's other tasks to another thread while `work` runs.
fn without_blocking_others<T>(view: &Tables, work: impl FnOnce() -> T) -> T {
    let is_large = view.tasks().len() + view.nodes().len() > LARGE_SWARM_OBJECTS;
    if is_large && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

impl<I> Default for WorkItems<I> {
    fn default() -> Self {
        Self::Only(BTreeSet::new())
    }
}

impl<I: Ord> WorkItems<I> {
    fn is_empty(&self) -> bool {
        matches!(self, Self::Only(items) if items.is_empty())
    }

    fn insert(&mut self, item: I) {
        if let Self::Only(items) = self {
            items.insert(item);
        }
    }

    fn extend(&mut self, other: Self) {
        match (self, other) {
            (Self::Only(items), Self::Only(others)) => items.extend(others),
            (items, Self::All) => *items = Self::All,
            (Self::All, _) => {}
        }
    }
}
