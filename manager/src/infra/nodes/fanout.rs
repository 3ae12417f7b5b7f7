//! Passes changes of the store on to the streams of many nodes, with one watch of the store for all of them.
//!
//! Each commit is examined once: `PendingChanges::affected` works out what it affects, and each subscriber notes the
//! part that concerns its node. A subscriber then reads the noted objects from the newest view. So a slow stream costs
//! no memory but its notes, and no stream scans the store because something has changed elsewhere.
//!
//! Invariant: the view with which a subscriber reads its notes holds every commit that was noted, and each later commit
//! that concerns the subscriber is noted again. A commit may be in the view before it is noted: looking at the same
//! object twice must be harmless.

mod batch_window;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::NodeId;
use raft_store::{Commit, Store, Tables, View};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;

pub use self::batch_window::BatchWindow;
use crate::infra::nodes::streams::{NodeStreams, StreamHandle};
use crate::infra::nodes::throttle::Throttle;

/// The time between two messages of all streams under load. A burst lets a single change reach 250 nodes without delay.
const MESSAGE_INTERVAL: Duration = Duration::from_millis(2);
/// The number of streams that build a message before other work gets its turn.
const SENDERS_AT_A_TIME: usize = 8;

/// The objects that a subscriber has to read again, since they may have changed.
pub trait PendingChanges: Send + 'static {
    /// The objects that a commit affects, for all subscribers.
    type Affected: Send;
    /// Remembers commits for streams that begin later.
    type History: History<Affected = Self::Affected>;

    /// The longest time for which a stream waits for its turn. The default is enough for one turn of each of 10,000 nodes.
    const MAX_WAIT: Duration = Duration::from_secs(20);

    fn affected(commit: &Commit) -> Option<Self::Affected>;

    /// Returns whether the streams may hold these changes back for some more seconds while the manager is overloaded.
    fn can_wait(_affected: &Self::Affected) -> bool {
        false
    }

    /// The only nodes that may be concerned. None if that is not known.
    fn nodes<'a>(
        affected: &'a Self::Affected,
        history: &'a Self::History,
    ) -> Option<impl Iterator<Item = &'a NodeId>>;

    /// Notes what concerns `node`, and returns whether anything does.
    fn note(&mut self, node: &NodeId, affected: &Self::Affected) -> bool;

    /// Notes that commits were missed: everything has to be looked at.
    fn resync(&mut self);

    /// Releases what the history keeps for this subscriber, whose stream has ended.
    fn close(&mut self, _history: &mut Self::History) {}
}

/// Remembers the latest commits.
pub trait History: Default + Send {
    type Affected;

    /// True if it must record every commit, also those that only create secrets and configs and affect no stream.
    const RECORDS_EVERY_COMMIT: bool = true;

    /// Starts again at this view. Earlier commits may have been missed; from now on each one is recorded.
    fn restart(&mut self, view: &Tables);

    fn record(&mut self, commit: &Commit, affected: Option<&Self::Affected>);
}

/// The history for streams that need none, since they always begin with everything.
pub struct NoHistory<T>(PhantomData<fn(T)>);

impl<T> Default for NoHistory<T> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T> History for NoHistory<T> {
    type Affected = T;

    const RECORDS_EVERY_COMMIT: bool = false;

    fn restart(&mut self, _: &Tables) {}

    fn record(&mut self, _: &Commit, _: Option<&T>) {}
}

pub struct Fanout<C: PendingChanges> {
    store: Store,
    subscribers: Mutex<Subscribers<C>>,
    /// Index of the last commit that all subscribers have noted.
    processed: watch::Sender<u64>,
    throttle: Throttle,
    senders: Semaphore,
}

/// Both change under one lock: each commit of the history was noted by all subscribers, and no other one by any.
struct Subscribers<C: PendingChanges> {
    streams: NodeStreams<Arc<Subscriber<C>>>,
    history: C::History,
}

struct Subscriber<C> {
    changes: Mutex<C>,
    wake: Notify,
    /// Notified of the changes that cannot wait.
    urgent: Notify,
}

impl<C: PendingChanges> Fanout<C> {
    pub fn new(store: Store) -> Arc<Self> {
        let view = store.view();
        let mut history = C::History::default();
        history.restart(&view);
        let subscribers = Subscribers { streams: NodeStreams::default(), history };
        let processed = watch::Sender::new(view.index());
        Arc::new(Self {
            store,
            subscribers: Mutex::new(subscribers),
            processed,
            throttle: Throttle::new(MESSAGE_INTERVAL, C::MAX_WAIT),
            senders: Semaphore::new(SENDERS_AT_A_TIME),
        })
    }

    /// Replaces the subscription that the node had.
    pub fn subscribe(self: &Arc<Self>, node: NodeId, changes: C) -> Subscription<C> {
        let subscriber =
            Arc::new(Subscriber { changes: Mutex::new(changes), wake: Notify::new(), urgent: Notify::new() });
        let stream = self.subscribers.lock().streams.open(node, Arc::clone(&subscriber));
        Subscription { fanout: Arc::clone(self), stream, subscriber }
    }

    /// Follows the store until cancelled.
    pub async fn run(&self, cancel: &CancellationToken) {
        let following = async {
            loop {
                let mut watch = match C::History::RECORDS_EVERY_COMMIT {
                    true => self.store.watch(),
                    false => self.store.watch_except_new_data(),
                };
                self.resync(&watch.view);
                while let Ok(commit) = watch.next().await {
                    self.process(&commit);
                }
            }
        };
        cancel.run_until_cancelled(following).await;
    }

    /// Returns once all subscribers have noted the commits up to `index`. The history must record every commit.
    pub async fn wait_for_index(&self, index: u64) {
        // The sender lives as long as `self`, so there is no error.
        let _ = self.processed.subscribe().wait_for(|processed| *processed >= index).await;
    }

    fn process(&self, commit: &Commit) {
        let affected = C::affected(commit);
        self.subscribers.lock().note(commit, affected);
        self.processed.send_replace(commit.index);
    }

    /// Begins at this view. Commits before it may have been missed.
    fn resync(&self, view: &View) {
        let mut subscribers = self.subscribers.lock();
        subscribers.history.restart(view);
        for (_, stream) in subscribers.streams.iter() {
            stream.state.changes.lock().resync();
            stream.state.urgent.notify_one();
            stream.state.wake.notify_one();
        }
        self.processed.send_replace(view.index());
    }
}

impl<C: PendingChanges> Subscribers<C> {
    fn note(&mut self, commit: &Commit, affected: Option<C::Affected>) {
        self.history.record(commit, affected.as_ref());
        let Some(affected) = affected else { return };
        match C::nodes(&affected, &self.history) {
            Some(nodes) => {
                let concerned = nodes.filter_map(|node| Some((node, self.streams.get(node)?)));
                concerned.for_each(|(node, stream)| stream.state.note(node, &affected));
            }
            None => self.streams.iter().for_each(|(node, stream)| stream.state.note(node, &affected)),
        }
    }
}

impl<C: PendingChanges> Subscriber<C> {
    fn note(&self, node: &NodeId, affected: &C::Affected) {
        if self.changes.lock().note(node, affected) {
            if !C::can_wait(affected) {
                self.urgent.notify_one();
            }
            self.wake.notify_one();
        }
    }
}

pub struct Subscription<C: PendingChanges> {
    fanout: Arc<Fanout<C>>,
    stream: StreamHandle,
    subscriber: Arc<Subscriber<C>>,
}

impl<C: PendingChanges> Subscription<C> {
    /// Returns once there are changes that were not read.
    pub async fn changed(&self) {
        self.subscriber.wake.notified().await;
    }

    /// Returns once there are changes that were not read, the window of the last batch is over, and it is this stream's turn.
    /// An error is what the stream has to end with.
    pub async fn next_batch(
        &self,
        window: &mut BatchWindow,
        session_ended: &CancellationToken,
    ) -> Result<(), Status> {
        let next = async {
            self.changed().await;
            window.wait(&self.fanout.throttle, &self.subscriber.urgent).await;
            self.give_way().await;
        };
        tokio::select! {
            () = next => Ok(()),
            () = session_ended.cancelled() => Err(Status::unavailable("the session has ended: register again")),
            () = self.stream.ended.cancelled() => {
                let node = &self.stream.node;
                Err(Status::aborted(format!("node {node} has opened another stream of this kind")))
            }
        }
    }

    /// Lets the work that is ready run first. Thousands of streams may be due at once, and heartbeats must not queue behind them.
    pub async fn give_way(&self) {
        // A stream is not polled while its node reads nothing, so it must not hold the permit itself.
        let (fanout, mut turn) = (Arc::clone(&self.fanout), JoinSet::new());
        turn.spawn(async move {
            let _permit = fanout.senders.acquire().await.expect("the semaphore is never closed");
            tokio::task::yield_now().await;
        });
        turn.join_next().await;
    }

    /// Reads the changes together with the newest view and the history. None is noted meanwhile.
    ///
    /// A stream must drop the view before it waits. Otherwise each idle node keeps another version of the store in memory.
    pub fn read<R>(&self, read: impl FnOnce(View, &mut C, &mut C::History) -> R) -> R {
        let mut subscribers = self.fanout.subscribers.lock();
        let mut changes = self.subscriber.changes.lock();
        read(self.fanout.store.view(), &mut changes, &mut subscribers.history)
    }
}

impl<C: PendingChanges> Drop for Subscription<C> {
    fn drop(&mut self) {
        let mut subscribers = self.fanout.subscribers.lock();
        subscribers.streams.close(&self.stream);
        self.subscriber.changes.lock().close(&mut subscribers.history);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::features::network::directory::SentNetworks;
    use crate::fixtures::{node_id, store};

    #[tokio::test(start_paused = true)]
    async fn stalled_streams_do_not_hold_up_the_others() {
        let sent = SentNetworks::new(node_id(1), true, Default::default(), 0);
        let subscription = Fanout::new(store().await).subscribe(node_id(1), sent);
        let mut stalled = Vec::from_iter((0..SENDERS_AT_A_TIME).map(|_| Box::pin(subscription.give_way())));
        assert!(stalled.iter_mut().all(|stream| stream.now_or_never().is_none()));
        assert!(tokio::time::timeout(Duration::from_secs(1), subscription.give_way()).await.is_ok());
    }
}
