//! Carries out the request of a source.
//!
//! 1. A job fetches the newest commit. If that fails, a request from a check is tried again later.
//! 2. The job deploys it. The deploy's transaction records the rollout in the source: see `ticket`.
//! 3. The request is removed. `results` takes over if a rollout has begun.
//!
//! A new leader repeats steps 1 and 2, unless the source already has the request's rollout.

use std::sync::Arc;
use std::time::Duration;

use proto::model::{GitSync, Source, SyncRequest, SyncState};
use raft_store::{Kind, Store, Tables, Transaction};

use super::job::{Jobs, Order, Outcome, Unfetched};
use super::sources::{self, RequestId};
use super::ticket::Ticket;
use super::turn;
use crate::features::stacks;
use crate::infra::operation::{Due, Executor, Progress};

const MAX_BACKOFF: Duration = Duration::from_mins(15);

#[derive(Clone)]
pub struct Syncs {
    pub store: Store,
    pub jobs: Jobs,
}

pub enum Ending {
    /// The job has deployed the commit, or has tried to.
    Ran { commit: String, outcome: Outcome },
    /// An earlier attempt has begun the rollout, or the commit has been tried before.
    Needless,
}

impl Executor for Syncs {
    const NAME: &'static str = "syncs";
    /// Each job holds its checkout in memory.
    const MAX_CONCURRENT: usize = 4;
    const WATCHES: &'static [Kind] = &[Kind::Source, Kind::Stack];

    type Id = RequestId;
    type State = (Arc<Source>, SyncRequest);
    type Output = Ending;
    type Error = Unfetched;

    fn list(&self, view: &Tables) -> Vec<(RequestId, Due)> {
        let now = self.store.clock().now();
        let due = |source: &Arc<Source>| {
            let request = source.request.as_ref()?;
            let start = turn::start(view, source, request)?.max(request.retry_at.unwrap_or(now));

            let wait = start.duration_since(now).ok().filter(|wait| !wait.is_zero());
            Some((RequestId::new(source, request.number), wait.map_or(Due::Now, Due::In)))
        };
        view.sources().iter().filter_map(due).collect()
    }

    fn load(&self, view: &Tables, id: &RequestId) -> Option<Self::State> {
        let source = view.sources().get(&id.source)?;
        let request = source.request.clone().filter(|request| request.number == id.number)?;
        Some((Arc::clone(source), request))
    }

    async fn attempt(&self, (source, request): &Self::State, _: &Progress<'_>) -> Result<Ending, Unfetched> {
        if source.rolling_sync().is_some_and(|sync| sync.request == request.number) {
            return Ok(Ending::Needless);
        }

        let order = Order::of_source(&self.store.view(), source.stack(), &source.spec);
        let mut order = order.map_err(|error| Unfetched { reason: error.to_string(), is_lasting: false })?;
        order.job.overwritten.clone_from(&request.overwritten);
        order.job.left_data.clone_from(&request.left_data);
        let job = self.jobs.start(&order).await?;

        let commit = job.commit.clone();
        if !request.is_by_hand() && source.last_commit() == Some(&commit) {
            return Ok(Ending::Needless);
        }
        let ticket = Ticket::Sync {
            request: request.number,
            commit: commit.clone(),
            transcript: job.transcript.clone(),
        };
        let outcome = Box::pin(job.deploy(sources::delegate(source.stack()), Some(ticket))).await;
        Ok(Ending::Ran { commit, outcome })
    }

    fn complete(&self, (source, request): &Self::State, ending: &Ending, tx: &mut Transaction) {
        let now = tx.now();
        let stored = tx.sources().get(&source.id);
        let differs = stored.is_some_and(|it| !stacks::differences_from_git(tx, it).is_empty());
        let was_held_back = !request.is_by_hand() && (differs || turn::obstacle(tx, source).is_some());

        sources::edit(tx, source.stack(), |source| {
            source.request = None;
            source.fault = None;
            let Ending::Ran { commit, outcome } = ending else { return };
            let output = sources::short_output(&outcome.output);

            match (&mut source.last_sync, &outcome.error) {
                (Some(sync), _) if sync.request == request.number => sync.output = output,
                // The commit is not at fault, and still has its one try.
                (_, Some(_)) if was_held_back => {}
                (_, error) => {
                    let state = if error.is_some() { SyncState::Failed } else { SyncState::Unchanged };
                    let sync = GitSync { output, ..sources::new_sync(request.number, commit, state, now) };
                    sources::end_sync(source, sync, error.as_deref());
                }
            }
        });
    }

    fn fail(&self, (source, request): &Self::State, error: &Unfetched, tx: &mut Transaction) {
        let now = tx.now();
        sources::edit(tx, source.stack(), |source| {
            source.request = None;

            match &request.seen_commit {
                Some(commit) if error.is_lasting => {
                    let sync = sources::new_sync(request.number, commit, SyncState::Failed, now);
                    return sources::end_sync(source, sync, Some(&error.reason));
                }
                Some(_) => {
                    let failures = request.failures.saturating_add(1);
                    let pause = Duration::from_secs(2_u64.saturating_pow(failures)).min(MAX_BACKOFF);
                    source.request =
                        Some(SyncRequest { failures, retry_at: Some(now + pause), ..request.clone() });
                }
                None => {}
            }
            source.fault = Some(error.reason.clone());
        });
    }
}
