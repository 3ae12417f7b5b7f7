//! Tasks that must not stop before other nodes have ceased to send them new connections.
//!
//! A runner waits here before it stops its task. The present session asks its manager, which answers once every node
//! that balances load to the task has confirmed its removal. Without a manager a task waits for a bounded time.
//! If a proxy then still has open requests to the task, the task waits for those too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use proto::model::TaskId;
use tokio::sync::watch;

/// A manager answers after 5 s at the latest; a task waits a little longer than that.
const TIMEOUT: Duration = Duration::from_secs(6);

/// The tasks of this node that wait to stop.
#[derive(Clone, Default)]
pub struct DrainingTasks {
    waiting: Arc<watch::Sender<DrainState>>,
}

#[derive(Default)]
pub struct DrainState {
    pub tasks: BTreeSet<TaskId>,
    /// The tasks among them that wait only for open requests.
    busy: BTreeSet<TaskId>,
    /// The node leaves the swarm, so no task waits any more.
    cancelled: bool,
}

impl DrainState {
    fn may_stop(&self, task: &TaskId) -> bool {
        self.cancelled || !self.tasks.contains(task)
    }
}

impl DrainingTasks {
    /// Returns when the task may stop. Open requests get `request_grace` to finish.
    pub async fn wait_until_drained(&self, task: &TaskId, request_grace: Duration) {
        let mut waiting = self.waiting.subscribe();
        self.waiting.send_modify(|waiting| _ = waiting.tasks.insert(task.clone()));

        let confirmed = waiting.wait_for(|waiting| waiting.may_stop(task) || waiting.busy.contains(task));
        if tokio::time::timeout(TIMEOUT, confirmed.map(drop)).await.is_err() {
            tracing::warn!(%task, "stopping a task to which other nodes may still send new connections");
            return self.mark_drained(task);
        }

        let finished = waiting.wait_for(|waiting| waiting.may_stop(task));
        if tokio::time::timeout(request_grace, finished.map(drop)).await.is_err() {
            tracing::info!(%task, "stopping a task that still has open requests");
        }
        self.mark_drained(task);
    }

    /// Lets every task stop at once, now and from now on.
    pub fn cancel(&self) {
        self.waiting.send_modify(|waiting| waiting.cancelled = true);
    }

    /// Lets a task stop that waits.
    pub fn mark_drained(&self, task: &TaskId) {
        self.waiting.send_if_modified(|waiting| {
            waiting.busy.remove(task);
            waiting.tasks.remove(task)
        });
    }

    /// Notes that a task gets no new connections, but has open requests.
    pub fn mark_busy(&self, task: &TaskId) {
        self.waiting
            .send_if_modified(|waiting| waiting.tasks.contains(task) && waiting.busy.insert(task.clone()));
    }

    /// The tasks that wait, with every change.
    pub fn subscribe(&self) -> watch::Receiver<DrainState> {
        self.waiting.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn open_requests_delay_the_stop_by_at_most_the_grace_period() {
        let draining = DrainingTasks::default();
        let task = TaskId::from("t1");

        for (request_s, expected_s) in [(20, 20), (40, 30)] {
            let start = tokio::time::Instant::now();
            let stop = draining.wait_until_drained(&task, GRACE).map(|()| start.elapsed());
            let request = async {
                draining.mark_busy(&task);
                tokio::time::sleep(Duration::from_secs(request_s)).await;
                draining.mark_drained(&task);
            };
            assert_eq!(tokio::join!(stop, request).0.as_secs(), expected_s);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_an_answer_a_task_stops_after_a_timeout() {
        let draining = DrainingTasks::default();
        let start = tokio::time::Instant::now();
        draining.wait_until_drained(&"t1".into(), GRACE).await;
        assert_eq!(start.elapsed().as_secs(), 6);
        draining.cancel();
        draining.wait_until_drained(&"t2".into(), GRACE).await;
        assert_eq!(start.elapsed().as_secs(), 6, "a node that leaves the swarm does not wait");
    }
}
