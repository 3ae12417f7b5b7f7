//! Runs a worker for each target while this manager leads, and reads the list of problems for all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use proto::model::NotifyTargetId;
use proto::notify::TargetKind;
use raft_store::{Kind, Store, Tables};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::worker::{List, Worker};
use crate::features::monitoring::problems::Problems;
use crate::infra::reconcile::LeaderContext;

const READINGS_PER_DELAY: u32 = 6;
/// Judging an object takes microseconds, so this keeps the readings below a thousandth of a CPU.
const PAUSE_PER_OBJECT: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Dropping a guard stops the target's worker.
type Running = BTreeMap<NotifyTargetId, DropGuard>;

pub async fn run(context: LeaderContext, problems: Problems) {
    context.term_ended.run_until_cancelled(supervise(&context, &problems)).await;
}

async fn supervise(context: &LeaderContext, problems: &Problems) {
    let store = &context.store;
    let lists = watch::Sender::new(List::default());
    let mut running = Running::new();
    let mut workers = FuturesUnordered::new();

    loop {
        let targets = Vec::from_iter(store.view().notify_targets().iter().cloned());
        running.retain(|id, _| targets.iter().any(|target| target.id == *id));
        for target in targets {
            running.entry(target.id.clone()).or_insert_with(|| {
                let removed = CancellationToken::new();
                let work = Worker::new(context, target).run(lists.subscribe());
                workers.push(removed.clone().run_until_cancelled_owned(Box::pin(work)));
                removed.drop_guard()
            });
        }

        tokio::select! {
            () = until_targets_change(store, &running) => {}
            () = publish_lists(store, problems, &lists) => {}
            Some(_) = workers.next() => {}
        }
    }
}

async fn until_targets_change(store: &Store, running: &Running) {
    let differs = |view: &Tables| {
        view.notify_targets().len() != running.len()
            || running.keys().any(|id| view.notify_targets().get(id).is_none())
    };

    let mut watch = store.watch_except_new_data();
    if differs(&watch.view) {
        return;
    }
    while watch.next().await.is_ok_and(|commit| !differs(&commit.view)) {}
}

/// Never returns.
async fn publish_lists(store: &Store, problems: &Problems, lists: &watch::Sender<List>) {
    loop {
        let Some(pause) = pause(&store.view()) else { return std::future::pending().await };
        match problems.list().await {
            Ok(list) => drop(lists.send_replace(list.into())),
            Err(error) => tracing::error!(%error, "cannot list the swarm's problems"),
        }
        tokio::time::sleep(pause).await;
    }
}

/// The time between two readings, or `None` if no target needs the list.
pub(super) fn pause(view: &Tables) -> Option<Duration> {
    let targets = view.notify_targets().iter().filter(|target| target.kind != TargetKind::Heartbeat);
    let delay = targets.map(|target| target.period).min()?;

    let objects = view.count(Kind::Node) + view.count(Kind::Service);
    Some((delay / READINGS_PER_DELAY).max(PAUSE_PER_OBJECT * objects as u32).min(MAX_PAUSE))
}

#[cfg(test)]
mod tests;
