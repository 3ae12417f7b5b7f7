//! Asks repositories for their newest commits, and writes a request for each one that is new.
//!
//! Every manager runs this, since a webhook can arrive at any. A stack has one check at a time, and waits in the queue at
//! most once, so repeated webhooks cost nothing.
//!
//! Invariant: a check writes only if its result differs from what the source says.

use std::collections::{BTreeSet, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use proto::model::{Source, SourceId};
use raft_store::{Actor, Store, Transaction};
use tokio::sync::Notify;

use super::known_commit::{self, Clients};
use super::{repository, sources};
use crate::features::stacks;

const MAX_CONCURRENT: usize = 16;

pub struct Checks {
    store: Store,
    queue: Mutex<VecDeque<SourceId>>,
    queued: Notify,
    clients: Clients,
}

/// The newest commit, or the reason why it is unknown.
type Finding = Result<String, String>;

impl Checks {
    pub fn new(store: Store) -> Self {
        Self { store, queue: Mutex::default(), queued: Notify::new(), clients: Clients::default() }
    }

    pub fn enqueue(&self, id: &SourceId) {
        let mut queue = self.queue.lock();
        if !queue.contains(id) {
            queue.push_back(id.clone());
            self.queued.notify_one();
        }
    }

    /// Somebody waits for this check, so it goes ahead of the periodic ones.
    pub fn enqueue_first(&self, id: &SourceId) {
        let mut queue = self.queue.lock();
        queue.retain(|other| other != id);
        queue.push_front(id.clone());
        self.queued.notify_one();
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut running = BTreeSet::new();
        let mut checks = FuturesUnordered::new();

        loop {
            while running.len() < MAX_CONCURRENT
                && let Some(id) = self.take_next(&running)
            {
                running.insert(id.clone());
                checks.push(self.check(id).boxed());
            }

            tokio::select! {
                Some(id) = checks.next() => {
                    running.remove(&id);
                }
                () = self.queued.notified() => {}
            }
        }
    }

    fn take_next(&self, running: &BTreeSet<SourceId>) -> Option<SourceId> {
        let mut queue = self.queue.lock();
        let position = queue.iter().position(|id| !running.contains(id))?;
        queue.remove(position)
    }

    async fn check(&self, id: SourceId) -> SourceId {
        let Some(source) = self.store.view().sources().get(&id).cloned() else { return id };
        if !awaits_commit(&source) || sources::is_recovering(&self.store.view()) {
            return id;
        }

        let finding = self.newest_commit(&source).await;
        let mut trial = Transaction::trial_on(self.store.view(), self.store.clock().now());
        record(&mut trial, &source, &finding);
        if trial.changes().next().is_none() {
            return id;
        }

        let recording = self.store.update(&Actor::System, |tx| {
            record(tx, &source, &finding);
            Ok::<_, Infallible>(())
        });
        if let Err(error) = recording.await {
            tracing::debug!(%error, stack = source.stack(), "cannot record the check of a repository");
        }
        id
    }

    async fn newest_commit(&self, source: &Source) -> Finding {
        let remote = repository::open(&self.store.view(), &source.spec).map_err(|error| error.to_string())?;

        if let Some(known) = source.last_commit()
            && known_commit::is_newest(&self.clients, &source.spec.ca_pem, &remote, known).await
        {
            return Ok(known.into());
        }
        remote.newest_commit().await.map_err(|error| error.explain(&source.spec))
    }
}

/// A request fetches whatever is newest. But one that waits for a retry may give way to a newer commit.
fn awaits_commit(source: &Source) -> bool {
    source.request.as_ref().is_none_or(|request| request.failures > 0)
}

/// `checked` is the source as it was when the check began.
fn record(tx: &mut Transaction, checked: &Source, finding: &Finding) {
    let is_same = |source: &&Arc<Source>| {
        awaits_commit(source) && source.spec == checked.spec && source.last_commit() == checked.last_commit()
    };
    let Some(mut source) = tx.sources().get(&checked.id).filter(is_same).map(|it| Source::clone(it)) else {
        return;
    };

    match finding {
        // The rollout may be restarting the Git server.
        Err(_) if source.rolling_sync().is_some() => {}
        // The words of a lasting fault may vary, and are not worth a write each.
        Err(reason) => _ = source.fault.get_or_insert_with(|| reason.clone()),
        Ok(commit) if source.request.as_ref().is_some_and(|it| it.seen_commit.as_ref() == Some(commit)) => {}
        Ok(commit) => {
            let is_due =
                source.last_commit() != Some(commit) && stacks::differences_from_git(tx, &source).is_empty();
            source.request = is_due.then(|| sources::new_request(tx, Some(commit.clone())));
            source.fault = None;
        }
    }
    sources::edit(tx, checked.stack(), |stored| *stored = source);
}
