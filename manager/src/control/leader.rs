//! Runs the control loops while this manager is the leader: starts them with a term and stops them when it ends.
//!
//! Every write of a loop carries its term, so a loop that has not noticed yet that another manager leads can no longer
//! change anything.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use proto::Clock;
use raft_store::{Store, Term};
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use super::allocator::Allocator;
use super::keymanager::KeyManager;
use super::orchestrator::IncrementalOrchestrator;
use super::reaper::Reaper;
use super::scheduler::Scheduler;
use super::secret_reaper::DataReaper;
use super::{task_log, timekeeper};
use crate::features::ca::rotation::Rotation;
use crate::features::volumes::Records;
use crate::infra::reconcile::{self, LeaderContext};

/// The pause after a loop has ended by itself. The store may refuse a write of the ended term a little before
/// `leadership` shows the change.
const PAUSE_AFTER_END: Duration = Duration::from_millis(20);

/// The pause after a loop has panicked: it must not keep the processor busy by failing again and again.
const PAUSE_AFTER_PANIC: Duration = Duration::from_secs(1);

/// A control loop that runs on the leader until `LeaderContext::term_ended`.
#[derive(Clone)]
pub struct ControlLoop {
    name: &'static str,
    start: Arc<dyn Fn(LeaderContext) -> BoxFuture<'static, ()> + Send + Sync>,
}

impl ControlLoop {
    pub fn new<F>(name: &'static str, start: impl Fn(LeaderContext) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self { name, start: Arc::new(move |context| Box::pin(start(context))) }
    }
}

/// The loops that need nothing but the store, in the order of a task's life.
pub fn control_loops() -> Vec<ControlLoop> {
    vec![
        ControlLoop::new("orchestrator", |context| {
            reconcile::run(context, IncrementalOrchestrator::default())
        }),
        ControlLoop::new("allocator", |context| reconcile::run(context, Allocator)),
        ControlLoop::new("key manager", |context| {
            let key_manager = KeyManager::new(context.clock.now());
            reconcile::run(context, key_manager)
        }),
        ControlLoop::new("scheduler", |context| reconcile::run(context, Scheduler)),
        ControlLoop::new("volumes", |context| reconcile::run(context, Records)),
        ControlLoop::new("reaper", |context| reconcile::run(context, Reaper)),
        ControlLoop::new("data reaper", |context| reconcile::run(context, DataReaper)),
        ControlLoop::new("root rotation", |context| reconcile::run(context, Rotation)),
        ControlLoop::new("task log", task_log::run),
        ControlLoop::new("timekeeper", timekeeper::run),
    ]
}

/// Runs `loops` whenever this manager leads, until `stop`.
pub async fn run(store: Store, clock: Clock, loops: Vec<ControlLoop>, stop: CancellationToken) {
    let mut leadership = store.leadership();
    while !stop.is_cancelled() {
        let leading = leadership.borrow_and_update().leading;
        match leading {
            Some(term) => {
                let pause = run_term(&store, &clock, &loops, term, &stop).await;
                stop.run_until_cancelled(tokio::time::sleep(pause)).await;
            }
            None => {
                tokio::select! {
                    () = stop.cancelled() => {}
                    changed = leadership.changed() => if changed.is_err() { return },
                }
            }
        }
    }
}

/// Runs the loops for one term. Ends when the leadership changes, on `stop`, or when a loop has ended by itself: then
/// all of them start again, after the pause that is returned.
async fn run_term(
    store: &Store,
    clock: &Clock,
    loops: &[ControlLoop],
    term: Term,
    stop: &CancellationToken,
) -> Duration {
    store.advance_clock();
    if let Some(lead) = store.clock_lead() {
        tracing::warn!(
            seconds = lead.as_secs(),
            "the swarm's time is ahead of this machine's clock; see swarmctl info"
        );
    }

    let term_ended = stop.child_token();
    let mut running = JoinSet::new();
    for ControlLoop { name, start } in loops {
        let context = LeaderContext {
            store: store.clone(),
            term,
            clock: clock.clone(),
            term_ended: term_ended.clone(),
        };
        let (name, work) = (*name, start(context));
        running.spawn(async move {
            work.await;
            name
        });
    }
    tracing::info!(term = term.0, "this manager leads");

    let mut leadership = store.leadership();
    let lost_leadership = leadership.wait_for(|leadership| leadership.leading != Some(term));
    let pause = tokio::select! {
        () = stop.cancelled() => Duration::ZERO,
        _ = lost_leadership => Duration::ZERO,
        Some(ended) = running.join_next() => log_end(ended),
    };
    term_ended.cancel();
    while let Some(ended) = running.join_next().await {
        log_end(ended);
    }
    tracing::info!(term = term.0, "this manager no longer leads");
    pause
}

/// Logs how a loop has ended, and returns the pause before it may start again.
fn log_end(ended: Result<&'static str, JoinError>) -> Duration {
    match ended {
        Ok(name) => {
            tracing::debug!("{name} has ended");
            PAUSE_AFTER_END
        }
        Err(error) => {
            tracing::error!(%error, "a control loop of the leader has failed and starts again");
            PAUSE_AFTER_PANIC
        }
    }
}
