//! The control loop that records how the rollout of a commit has ended.

use std::time::SystemTime;

use proto::model::{Failure, GitSync, Rollout, RolloutState, Source, SourceId, Stack, SyncState};
use raft_store::{Change, Object, Tables, Transaction};

use super::sources;
use crate::infra::reconcile::{Plan, Reconciler, WorkItems};

pub struct SyncResults;

#[derive(Debug, PartialEq, Eq)]
enum Ending {
    Deployed,
    Failed(String),
    Interrupted,
}

impl Reconciler for SyncResults {
    const NAME: &'static str = "sync results";
    type Item = SourceId;
    type Action = SourceId;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<SourceId> {
        let source = match change.object() {
            Object::Source(source) => Some(source),
            Object::Stack(stack) => view.sources().by_stack(stack.id.as_str()),
            _ => None,
        };
        Vec::from_iter(source.filter(|it| it.rolling_sync().is_some()).map(|it| it.id.clone()))
    }

    fn plan(&self, view: &Tables, items: &WorkItems<SourceId>, _: SystemTime) -> Plan<SourceId, SourceId> {
        let sources = match items {
            WorkItems::All => Vec::from_iter(view.sources().iter()),
            WorkItems::Only(ids) => ids.iter().filter_map(|id| view.sources().get(id)).collect(),
        };
        let ended = sources.into_iter().filter(|source| ending(view, source).is_some());
        Plan { actions: ended.map(|source| source.id.clone()).collect(), ..Plan::default() }
    }

    fn apply(&self, id: &SourceId, now: SystemTime, tx: &mut Transaction) {
        let Some((sync, ending)) = tx.sources().get(id).and_then(|source| ending(tx, source)) else { return };
        let (state, reason) = match ending {
            Ending::Deployed => (SyncState::Deployed, None),
            Ending::Failed(reason) => (SyncState::Failed, Some(reason)),
            Ending::Interrupted => (SyncState::Interrupted, None),
        };

        let sync = GitSync { state, since: now, ..sync };
        sources::edit(tx, id.as_str(), |source| sources::end_sync(source, sync, reason.as_deref()));
    }
}

/// Returns `None` until the job has ended, and the rollout with its rollback.
fn ending(view: &Tables, source: &Source) -> Option<(GitSync, Ending)> {
    let sync = source.rolling_sync()?;
    if source.request.as_ref().is_some_and(|request| request.number == sync.request) {
        return None;
    }

    let stack = view.stacks().by_name(source.stack());
    let ending = stack.map_or(Some(Ending::Interrupted), |stack| of_rollout(stack, sync.rollout?))?;
    Some((sync.clone(), ending))
}

fn of_rollout(stack: &Stack, number: u64) -> Option<Ending> {
    let is_own = |it: &&Rollout| it.number == number || (it.number == number + 1 && it.cause.is_some());
    if is_own(&&stack.rollout) && stack.rollout.is_in_progress() {
        return None;
    }

    let mut known = [&stack.rollout].into_iter().chain(stack.previous.as_ref().map(|past| &past.rollout));
    let Some(rollout) = known.find(is_own) else { return Some(Ending::Interrupted) };

    // A commit may ask for what an earlier commit's rollback is already bringing back.
    let cause = rollout.cause.as_ref().filter(|_| rollout.number != number);
    let failure = cause.or(rollout.failures().next());
    Some(match (failure, rollout.data_failure()) {
        (Some(failure), _) => {
            let Failure { service, reason, .. } = failure;
            let undone = if cause.is_some() { ", and the stack was rolled back" } else { "" };
            Ending::Failed(format!(
                "service {service} has failed{undone}: {reason}; \"swarmctl service logs {service}\" has its output"
            ))
        }
        (None, Some(reason)) => Ending::Failed(reason.into()),
        (None, None) if rollout.state == RolloutState::Deployed => Ending::Deployed,
        (None, None) => Ending::Interrupted,
    })
}
