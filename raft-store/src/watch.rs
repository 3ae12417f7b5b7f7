//! Publishes the present view and every later commit.
//!
//! The number of buffered commits is limited. A consumer that falls behind gets an error, and starts again from a new
//! view, so that the store never waits for a consumer.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::{broadcast, oneshot};

use crate::state::change::{self, Change};
use crate::state::object::Kind;
use crate::state::tables::{Moment, Tables};

/// The number of commits that are kept for a slow consumer.
const MAX_BUFFERED_COMMITS: usize = 4096;

/// An immutable snapshot. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct View(Arc<Tables>);

impl Deref for View {
    type Target = Tables;

    fn deref(&self) -> &Tables {
        &self.0
    }
}

impl From<Tables> for View {
    fn from(tables: Tables) -> Self {
        Self(Arc::new(tables))
    }
}

/// The changes of one entry of the log, or of several that were published together.
#[derive(Clone, Debug)]
pub struct Commit {
    pub index: u64,
    /// The view after all of the entries.
    pub view: View,
    /// The moment after each entry. Other managers may group the entries differently.
    pub moments: Vec<Moment>,
    /// One change for each object, from its form before the first entry to its form after the last one.
    pub changes: Vec<Change>,
}

impl Commit {
    fn only_creates_data(&self) -> bool {
        let creates_data =
            |change: &Change| change.before.is_none() && change.object().kind() == Kind::DataObject;
        self.changes.iter().all(creates_data)
    }
}

/// The changes that are not published yet.
#[derive(Default)]
pub(crate) struct UnpublishedChanges {
    moments: Vec<Moment>,
    changes: Vec<Change>,
}

impl UnpublishedChanges {
    /// Adds the changes of one entry; `after` is the state after it.
    pub(crate) fn add(&mut self, after: &Tables, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.add_moment(after, changes);
        }
    }

    /// Like [`Self::add`], but watchers learn of the moment even without changes.
    pub(crate) fn add_moment(&mut self, after: &Tables, changes: Vec<Change>) {
        self.moments.push(after.moment());
        self.changes.extend(changes);
    }

    /// Returns the number of entries with changes.
    pub(crate) fn len(&self) -> usize {
        self.moments.len()
    }
}

/// The consumer has missed commits: it must start again from a new watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("fell behind by {missed} commits")]
pub struct Lagged {
    pub missed: u64,
}

/// A view, and all commits after it.
pub struct Watch {
    /// Follows the commits that are read, so that the first view does not keep replaced objects in memory.
    pub view: View,
    commits: broadcast::Receiver<Arc<Commit>>,
}

impl Watch {
    /// Waits for the next commit. The future may be dropped without losing a commit. It never ends once the store is
    /// gone, so tasks that use a store must be stopped before it.
    pub async fn next(&mut self) -> Result<Arc<Commit>, Lagged> {
        match self.commits.recv().await {
            Ok(commit) => Ok(self.advance_to(commit)),
            Err(broadcast::error::RecvError::Lagged(missed)) => Err(Lagged { missed }),
            Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
        }
    }

    /// Returns the next commit if it is already there.
    pub fn try_next(&mut self) -> Result<Option<Arc<Commit>>, Lagged> {
        match self.commits.try_recv() {
            Ok(commit) => Ok(Some(self.advance_to(commit))),
            Err(broadcast::error::TryRecvError::Lagged(missed)) => Err(Lagged { missed }),
            Err(broadcast::error::TryRecvError::Empty | broadcast::error::TryRecvError::Closed) => Ok(None),
        }
    }

    fn advance_to(&mut self, commit: Arc<Commit>) -> Arc<Commit> {
        self.view = commit.view.clone();
        commit
    }
}

/// The sending side, to which the state machine publishes.
pub(crate) struct Feed {
    current: RwLock<View>,
    commits: broadcast::Sender<Arc<Commit>>,
    /// The same, without those that only create secrets and configs.
    commits_except_new_data: broadcast::Sender<Arc<Commit>>,
    /// The tasks that wait for an index. Only those whose index is applied are woken, since a commit usually concerns
    /// one of hundreds.
    waiting: Mutex<BTreeMap<u64, Vec<oneshot::Sender<()>>>>,
}

impl Feed {
    pub(crate) fn new(view: View) -> Self {
        Self {
            current: RwLock::new(view),
            commits: broadcast::Sender::new(MAX_BUFFERED_COMMITS),
            commits_except_new_data: broadcast::Sender::new(MAX_BUFFERED_COMMITS),
            waiting: Mutex::default(),
        }
    }

    pub(crate) fn view(&self) -> View {
        self.current.read().clone()
    }

    pub(crate) fn watch(&self) -> Watch {
        let current = self.current.read();
        Watch { view: current.clone(), commits: self.commits.subscribe() }
    }

    pub(crate) fn watch_except_new_data(&self) -> Watch {
        let current = self.current.read();
        Watch { view: current.clone(), commits: self.commits_except_new_data.subscribe() }
    }

    pub(crate) fn publish(
        &self,
        tables: Tables,
        UnpublishedChanges { moments, changes }: UnpublishedChanges,
    ) {
        let view = View::from(tables);
        let changes = if moments.len() > 1 { change::merge(changes) } else { changes };
        // The commit is sent under the lock, so that a new watch has it either in its view or in its queue.
        let mut current = self.current.write();
        *current = view.clone();
        if !moments.is_empty() {
            let commit = Arc::new(Commit { index: view.index(), view, moments, changes });
            // An error means that there is no watch.
            if !commit.only_creates_data() {
                let _ = self.commits_except_new_data.send(Arc::clone(&commit));
            }
            let _ = self.commits.send(commit);
        }
    }

    /// Wakes the tasks whose index is applied. It is called once for many commits.
    pub(crate) fn wake_waiters(&self) {
        let index = self.view().index();
        let mut waiting = self.waiting();
        let later = waiting.split_off(&(index + 1));
        let applied = std::mem::replace(&mut *waiting, later);
        drop(waiting);
        for waiter in applied.into_values().flatten() {
            // An error means that the task has stopped waiting.
            let _ = waiter.send(());
        }
    }

    /// Waits until the view includes `index`.
    pub(crate) async fn applied(&self, index: u64) {
        while let Some(applied) = self.wait_for(index) {
            // The sender is never dropped without waking, since the caller holds the feed.
            let _ = applied.await;
        }
    }

    /// Returns `None` if the view includes `index`. The view is read under the lock, so that no commit is missed.
    fn wait_for(&self, index: u64) -> Option<oneshot::Receiver<()>> {
        let mut waiting = self.waiting();
        if self.view().index() >= index {
            return None;
        }
        let (waiter, applied) = oneshot::channel();
        waiting.entry(index).or_default().push(waiter);
        Some(applied)
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u64, Vec<oneshot::Sender<()>>>> {
        self.waiting.lock()
    }
}
