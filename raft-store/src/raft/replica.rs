//! The state machine as Raft sees it: applies entries, answers proposals, and builds and installs snapshots.
//!
//! The state is kept in memory. After a start it is restored from a snapshot and the log, so that applying an entry
//! writes nothing to disk.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use openraft::OptionalSend;
use openraft::entry::RaftEntry as _;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use parking_lot::{Mutex, MutexGuard};
use proto::model::RaftConfig;

use crate::host::blocking;
use crate::raft_types::{Entry, Group, LogId, Payload, SnapshotMeta, StoredMembers, term};
use crate::state::allocation_audit;
use crate::state::change::Change;
use crate::state::machine::{Outcome, Position, ReplicatedState};
use crate::state::object::Kind;
use crate::storage::disk_error_signal::DiskErrorSignal;
use crate::storage::key::{self, DataKey};
use crate::storage::log::Log;
use crate::storage::snapshot::{self, LoadedSnapshot, SnapshotFile, Snapshots};
use crate::watch::{Feed, UnpublishedChanges};

pub(crate) type Raft = openraft::Raft<Group, Replica>;

pub(crate) type SnapshotOf =
    Snapshot<crate::raft_types::LeaderId, crate::ids::RaftId, crate::raft_types::Address, Arc<SnapshotFile>>;

/// The largest number of entries after which a view is published.
const MAX_ENTRIES_PER_VIEW: usize = 64;

/// The reason why earlier data keys cannot be removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RetireError {
    #[error(transparent)]
    Key(#[from] key::Error),
    #[error(transparent)]
    Snapshot(#[from] snapshot::Error),
}

/// Cheap to clone; all clones are the same replica.
#[derive(Clone)]
pub(crate) struct Replica(Arc<Shared>);

struct Shared {
    feed: Arc<Feed>,
    snapshots: Snapshots,
    disk_error: DiskErrorSignal,
    inner: Mutex<Inner>,
    /// Async tasks take this lock, so it is never held over I/O: a stalled disk would stop their threads.
    kept: Mutex<KeptSnapshots>,
    /// Orders the changes to the snapshot files. Only threads for blocking work take it.
    directory: Mutex<()>,
}

#[derive(Default)]
struct KeptSnapshots {
    newest: Option<(SnapshotMeta, Arc<SnapshotFile>)>,
    /// The last entry in the oldest snapshot.
    oldest: Option<u64>,
}

/// The changes and answers since the last view was published. Publishing every entry would cost more: a view shares its
/// unchanged parts with the state, so that after each view the next changes copy the parts that they touch.
#[derive(Default)]
struct Unpublished {
    changes: UnpublishedChanges,
    answers: Vec<(ApplyResponder<Group>, Outcome)>,
}

#[derive(Default)]
struct Inner {
    state: ReplicatedState,
    last: Option<LogId>,
    members: StoredMembers,
    /// The number of objects that were written since the state was read from a snapshot.
    writes: usize,
    /// Raft applies the log that was committed before this start.
    is_replaying: bool,
}

impl Replica {
    /// Starts from the newest snapshot that fits the log. No view is published until [`Self::finish_replay`]: nobody
    /// could read it yet, and the next entries would have to copy the parts of it that they change.
    pub(crate) fn new(feed: Arc<Feed>, snapshots: Snapshots, log: &Log) -> Result<Self, snapshot::Error> {
        let (mut inner, mut kept) = (Inner::default(), KeptSnapshots::default());
        if let Some(LoadedSnapshot { meta, state, file }) = snapshots.load(log.range())? {
            inner = Inner::restored(state, &meta);
            kept = KeptSnapshots { newest: Some((meta, Arc::new(file))), oldest: snapshots.oldest()? };
        }
        inner.is_replaying = true;

        Ok(Self(Arc::new(Shared {
            feed,
            snapshots,
            disk_error: log.disk_error(),
            inner: Mutex::new(inner),
            kept: Mutex::new(kept),
            directory: Mutex::default(),
        })))
    }

    /// Publishes the first view.
    pub(crate) fn finish_replay(&self) {
        let mut inner = self.inner();
        inner.is_replaying = false;
        self.publish(&inner, UnpublishedChanges::default());
    }

    /// Returns the settings as of the last applied entry.
    pub(crate) fn config(&self) -> RaftConfig {
        self.inner().state.tables.cluster().map(|cluster| cluster.spec.raft).unwrap_or_default()
    }

    /// Returns the number of objects in a snapshot of the present state.
    pub(crate) fn object_count(&self) -> u64 {
        let tables = &self.inner().state.tables;
        Kind::ALL.iter().map(|kind| tables.count(*kind) as u64).sum()
    }

    /// Returns the size of the secrets and configs that were created since the state was read from a snapshot.
    pub(crate) fn created_data_bytes(&self) -> usize {
        self.inner().state.tables.data_objects().created_bytes()
    }

    /// Returns the number of objects that were written since the state was read from a snapshot.
    pub(crate) fn writes(&self) -> usize {
        self.inner().writes
    }

    /// Returns whether the disk has too little space for a snapshot.
    pub(crate) fn lacks_space(&self) -> bool {
        self.0.snapshots.lacks_space(self.newest().as_ref().map(|(_, file)| &**file))
    }

    /// Removes all snapshots except the newest and `older` others.
    pub(crate) fn trim(&self, older: u64) -> Result<(), snapshot::Error> {
        self.trim_locked(&self.0.directory.lock(), older)
    }

    fn trim_locked(&self, _directory: &MutexGuard<'_, ()>, older: u64) -> Result<(), snapshot::Error> {
        self.0.snapshots.trim(older)?;
        let oldest = self.0.snapshots.oldest()?;
        self.kept().oldest = oldest;
        Ok(())
    }

    /// Returns the last entry in the oldest snapshot.
    pub(crate) fn oldest_snapshot(&self) -> Option<u64> {
        self.kept().oldest
    }

    fn newest(&self) -> Option<(SnapshotMeta, Arc<SnapshotFile>)> {
        self.kept().newest.clone()
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock()
    }

    fn kept(&self) -> MutexGuard<'_, KeptSnapshots> {
        self.0.kept.lock()
    }

    /// Applies an entry. The changes become visible when they are published.
    fn apply_one(&self, entry: Entry, unpublished: &mut Unpublished) -> io::Result<Outcome> {
        let id = entry.log_id();
        let mut inner = self.inner();
        inner.last = Some(id);
        let mark = inner.state.tables.moment().mark;
        let (outcome, changes) = match entry.payload {
            Payload::Normal(command) => {
                // Another version of the program wrote the entry. This replica would differ from the others if it
                // continued.
                let proposal = command.proposal().map_err(io::Error::other)?;
                inner.state.apply(proposal, Position { index: id.index, term: term(&id) })
            }
            Payload::Blank => inner.apply_without_change(id),
            Payload::Membership(members) => {
                inner.members = StoredMembers::new(Some(id), members);
                inner.apply_without_change(id)
            }
        };
        inner.writes += changes.len();
        // An entry that only adds to the audit log has no changes, but is a new moment.
        if !inner.is_replaying && (!changes.is_empty() || inner.state.tables.moment().mark != mark) {
            unpublished.changes.add_moment(&inner.state.tables, changes);
        }
        Ok(outcome)
    }

    /// Publishes the applied changes, and answers their proposals.
    fn publish_and_answer(&self, unpublished: &mut Unpublished) {
        let Unpublished { changes, answers } = std::mem::take(unpublished);
        self.publish(&self.inner(), changes);
        self.0.feed.wake_waiters();
        for (responder, outcome) in answers {
            responder.send(outcome);
        }
    }

    /// The caller holds the lock of the state, so that views never go back.
    fn publish(&self, inner: &Inner, changes: UnpublishedChanges) {
        if !inner.is_replaying {
            self.0.feed.publish(inner.state.tables.clone(), changes);
        }
    }

    /// Stores an installed snapshot among the own ones, unless it is there already.
    fn keep_installed(
        &self,
        meta: &SnapshotMeta,
        file: Arc<SnapshotFile>,
        state: &ReplicatedState,
    ) -> Result<(), snapshot::Error> {
        if self.kept().newest.as_ref().is_some_and(|(_, newest)| Arc::ptr_eq(newest, &file)) {
            return Ok(());
        }
        // The file can be moved only if nothing else holds it. Older snapshots are removed, since the log does not
        // connect them with this one.
        self.keep(meta, state, Arc::into_inner(file), || 0).map(|_| ())
    }

    /// Stores a snapshot of `state`, from `file` if there is one, and keeps `older` earlier ones beside it. If there is
    /// a newer snapshot already, returns that one.
    ///
    /// `older` is called once the file is written, since the settings may change meanwhile.
    fn keep(
        &self,
        meta: &SnapshotMeta,
        state: &ReplicatedState,
        mut file: Option<SnapshotFile>,
        older: impl Fn() -> u64,
    ) -> Result<Arc<SnapshotFile>, snapshot::Error> {
        let snapshots = &self.0.snapshots;
        loop {
            let written = file.take().map_or_else(|| snapshots.build(meta, state), Ok)?;
            let _directory = self.0.directory.lock();
            if let Some((newest, file)) = self.newest()
                && newest.last_log_id > meta.last_log_id
            {
                return Ok(file);
            }
            // A file from before the data key was replaced is written again, since the old key may be removed.
            if snapshots.has_present_key(&written) {
                let file = Arc::new(snapshots.keep(meta, written, older())?);
                let oldest = snapshots.oldest()?;
                *self.kept() = KeptSnapshots { newest: Some((meta.clone(), file.clone())), oldest };
                return Ok(file);
            }
        }
    }

    /// Removes the data keys before `epoch` and returns true, unless the newest snapshot needs one of them.
    pub(crate) fn retire(&self, key: &DataKey, epoch: u64) -> Result<bool, RetireError> {
        let directory = self.0.directory.lock();
        if self.newest().is_none_or(|(_, newest)| newest.epoch() < epoch) {
            return Ok(false);
        }
        self.trim_locked(&directory, 0)?;
        key.retire(epoch)?;
        Ok(true)
    }
}

impl Inner {
    fn restored(state: ReplicatedState, meta: &SnapshotMeta) -> Self {
        if cfg!(debug_assertions) {
            allocation_audit::assert_sound(&state.tables);
        }
        Self {
            state,
            last: meta.last_log_id,
            members: meta.last_membership.clone(),
            writes: 0,
            is_replaying: false,
        }
    }

    fn apply_without_change(&mut self, id: LogId) -> (Outcome, Vec<Change>) {
        self.state.tables.set_index(id.index);
        (Outcome::Applied { index: id.index }, Vec::new())
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.members.clone() }
    }
}

impl RaftStateMachine<Group> for Replica {
    type SnapshotData = Arc<SnapshotFile>;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembers)> {
        let inner = self.inner();
        Ok((inner.last, inner.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Group>>> + Unpin + OptionalSend,
    {
        let mut unpublished = Unpublished::default();
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = self.apply_one(entry, &mut unpublished)?;
            unpublished.answers.extend(responder.map(|responder| (responder, outcome)));
            if unpublished.changes.len() >= MAX_ENTRIES_PER_VIEW {
                self.publish_and_answer(&mut unpublished);
            }
        }
        self.publish_and_answer(&mut unpublished);
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let inner = self.inner();
        Builder { replica: self.clone(), meta: inner.meta(), state: inner.state.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, file: Arc<SnapshotFile>) -> io::Result<()> {
        let (replica, meta_kept) = (self.clone(), meta.clone());
        let read = move || {
            let (_, state) = replica.0.snapshots.restore(&file)?;
            let restored = Inner::restored(state, &meta_kept);
            replica.keep_installed(&meta_kept, file, &restored.state)?;
            Ok::<_, snapshot::Error>(restored)
        };
        let restored = blocking(read).await??;
        let mut inner = self.inner();
        let mut changes = UnpublishedChanges::default();
        changes.add(&restored.state.tables, self.0.feed.view().diff(&restored.state.tables));
        *inner = restored;
        self.publish(&inner, changes);
        self.0.feed.wake_waiters();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf>> {
        Ok(self.newest().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// The state at one moment, from which a snapshot is written while further entries are applied.
pub(crate) struct Builder {
    replica: Replica,
    meta: SnapshotMeta,
    state: ReplicatedState,
}

impl Builder {
    pub(crate) async fn build(&self) -> io::Result<SnapshotOf> {
        let (replica, meta, state) = (self.replica.clone(), self.meta.clone(), self.state.clone());
        let build = move || {
            let snapshot = replica.keep(&meta, &state, None, || replica.config().keep_old_snapshots)?;
            Ok::<_, snapshot::Error>(Snapshot { meta, snapshot })
        };
        Ok(blocking(build).await??)
    }
}

impl RaftSnapshotBuilder<Group> for Builder {
    type SnapshotData = Arc<SnapshotFile>;

    /// Raft stops after an error, so a leader first hands over the leadership.
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf> {
        let built = self.build().await;
        if built.is_err() {
            self.replica.0.disk_error.report_and_wait().await;
        }
        built
    }
}

#[cfg(test)]
mod tests;
