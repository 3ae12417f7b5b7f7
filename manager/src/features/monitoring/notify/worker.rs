//! Serves one target on the leader: queues its messages, sends them in order, and retries.
//!
//! The worker's copy of the delivery state is the current one. The store's copy is for the next leader.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use proto::model::NotifyTarget;
use proto::notify::{Delivery, Notification, TargetKind};
use proto::stats::Problem;
use raft_store::Actor;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::changes::{self, Changes};
use super::{message, notices, receiver};
use crate::infra::reconcile::LeaderContext;

const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// A store that does not answer must not hold back the message about it.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

pub type List = Arc<[Problem]>;

pub struct Worker<'a> {
    context: &'a LeaderContext,
    target: Arc<NotifyTarget>,
    delivery: Delivery,
    next_attempt: Instant,
    retry_pause: Duration,
}

impl<'a> Worker<'a> {
    pub fn new(context: &'a LeaderContext, target: Arc<NotifyTarget>) -> Self {
        let delivery = target.delivery.clone();
        Self { context, target, delivery, next_attempt: Instant::now(), retry_pause: FIRST_RETRY_PAUSE }
    }

    pub async fn run(self, lists: watch::Receiver<List>) {
        match self.target.kind {
            TargetKind::Heartbeat => self.send_heartbeats().await,
            _ => self.send_messages(lists).await,
        }
    }

    async fn send_heartbeats(mut self) {
        loop {
            let next_beat = Instant::now() + self.target.period;
            let result = self.attempt(&Notification::default()).await;
            self.save().await;
            sleep_until(if result.is_ok() { next_beat } else { next_beat.min(self.next_attempt) }).await;
        }
    }

    async fn send_messages(mut self, mut lists: watch::Receiver<List>) {
        let mut changes = Changes::new(self.target.period);
        loop {
            tokio::select! {
                Ok(()) = lists.changed() => {
                    let list = Arc::clone(&lists.borrow_and_update());
                    self.enqueue_due(&mut changes, &list);
                }
                () = sleep_until(self.next_attempt), if !self.delivery.outbox.is_empty() => {
                    self.send_oldest().await;
                }
                else => return,
            }
            self.save().await;
        }
    }

    fn enqueue_due(&mut self, changes: &mut Changes, list: &[Problem]) {
        let now = self.context.store.wall_clock().now();

        // A target's own failure is news only to the other targets.
        let list = Vec::from_iter(list.iter().filter(|problem| problem.id != self.target.id.as_str()));
        if let Some(batch) = changes.observe(&list, &self.delivery.announced, Instant::now().into_std()) {
            batch.enqueue(&mut self.delivery, message::new_id(), now);
        }

        let listed = notices::list(&self.context.store.view());
        let new = notices::take_new(listed, self.target.meta.created_at, &mut self.delivery.noticed);
        changes::enqueue_notices(&mut self.delivery, new, list.len(), now);
    }

    async fn send_oldest(&mut self) {
        let oldest = self.delivery.outbox[0].clone();
        if self.attempt(&oldest).await.is_ok() {
            self.delivery.outbox.remove(0);
        }
    }

    /// Sends once, and records the result. Fails if the message has reached nobody.
    async fn attempt(&mut self, notification: &Notification) -> Result<(), receiver::Error> {
        let Err(error) = Box::pin(receiver::send(&self.target, notification)).await else {
            self.delivery.error.clear();
            self.retry_pause = FIRST_RETRY_PAUSE;
            return Ok(());
        };

        if self.delivery.error.is_empty() {
            let name = &self.target.name;
            tracing::warn!(name, "cannot deliver to a notification target: see \"swarmctl notify ls\"");
        }
        self.delivery.error = error.abridged();
        if error.is_partial() {
            return Ok(());
        }

        let pause = error.retry_after().unwrap_or_default().clamp(self.retry_pause, MAX_RETRY_AFTER);
        self.next_attempt = Instant::now() + pause;
        self.retry_pause = (self.retry_pause * 2).min(MAX_RETRY_PAUSE);
        Err(error)
    }

    /// Writes only if the state differs from the store's, so the next call makes up for a failure.
    async fn save(&self) {
        let LeaderContext { store, term, .. } = self.context;
        let id = &self.target.id;
        if store.view().notify_targets().get(id).is_none_or(|stored| stored.delivery == self.delivery) {
            return;
        }

        let writing = store.update_as_leader(&Actor::System, *term, |tx| {
            if let Some(stored) = tx.notify_targets().get(id).cloned() {
                tx.update(NotifyTarget { delivery: self.delivery.clone(), ..NotifyTarget::clone(&stored) });
            }
            Ok::<_, Infallible>(())
        });
        if let Ok(Err(error)) = timeout(SAVE_TIMEOUT, writing).await {
            tracing::debug!(%error, name = self.target.name, "cannot record the state of notifications");
        }
    }
}
