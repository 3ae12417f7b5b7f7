//! The changes to a source that several steps make.

use std::fmt;
use std::time::{Duration, SystemTime};

use proto::model::{AccessRole, FailedCommit, GitSync, Grant, Source, SourceId, SyncRequest, SyncState};
use proto::printable::abridged_to;
use raft_store::{Tables, Transaction};

use super::wording;
use crate::infra::caller::Delegate;

/// The shortest time between two checks of a source. It also slows down a server that invents commits.
pub const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REASON_BYTES: usize = 2000;
const MAX_OUTPUT_BYTES: usize = 6 << 10;

#[derive(Clone, PartialEq, Eq)]
pub struct RequestId {
    pub source: SourceId,
    pub number: u64,
}

impl RequestId {
    pub fn new(source: &Source, number: u64) -> Self {
        Self { source: source.id.clone(), number }
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.source, self.number)
    }
}

/// Writes only if `change` makes a difference.
pub fn edit(tx: &mut Transaction, stack: &str, change: impl FnOnce(&mut Source)) {
    let Some(stored) = tx.sources().by_stack(stack) else { return };
    let mut source = Source::clone(stored);

    change(&mut source);
    if source != **stored {
        tx.update(source);
    }
}

/// Its number differs from those of all earlier requests, even for a source that was removed since.
pub fn new_request(tables: &Tables, seen_commit: Option<String>) -> SyncRequest {
    SyncRequest {
        number: tables.index() + 1,
        seen_commit,
        overwritten: Vec::new(),
        left_data: Vec::new(),
        failures: 0,
        retry_at: None,
    }
}

/// Records the result of a sync. `reason` is set if it has failed.
pub fn end_sync(source: &mut Source, sync: GitSync, reason: Option<&str>) {
    if let Some(reason) = reason {
        let count = source.failure.as_ref().map_or(0, |failure| failure.count).saturating_add(1);
        let reason = wording::for_sync(&wording::for_source(reason), source.stack());
        let reason = abridged_to(&reason, MAX_REASON_BYTES).into();
        source.failure = Some(FailedCommit { commit: sync.commit.clone(), reason, count });
    } else if sync.state != SyncState::Interrupted {
        source.failure = None;
    }
    source.last_sync = Some(sync);
}

/// A job's output as a source stores it.
pub fn short_output(output: &str) -> String {
    abridged_to(output, MAX_OUTPUT_BYTES).into()
}

/// A recovered swarm deploys nothing by itself until its data is back.
pub fn is_recovering(view: &Tables) -> bool {
    view.cluster().is_some_and(|cluster| cluster.recovery.is_some())
}

pub fn new_sync(request: u64, commit: &str, state: SyncState, since: SystemTime) -> GitSync {
    GitSync {
        request,
        commit: commit.into(),
        state,
        since,
        rollout: None,
        output: String::new(),
        is_reported: false,
    }
}

/// The rights with which a source deploys, whoever has made it.
pub fn delegate(stack: &str) -> Delegate {
    let grant = Grant { role: AccessRole::Operator, stacks: [stack.into()].into(), may_exec: false };
    Delegate::new(format!("source {stack}"), grant)
}
