//! Limits how often a node may cause a write to the store.
//!
//! Calls that come too fast are delayed. A node that waits for each answer before it reports again is only slowed down;
//! the calls of a node that does not wait are refused.
//!
//! Invariant: in any time `t` a node may write at most `BURST + 1 + t / INTERVAL` times.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use proto::model::NodeId;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// The time between two writes, after the first `BURST`.
const INTERVAL: Duration = Duration::from_millis(100);
const BURST: u32 = 20;
/// The number of calls of a node that may wait: one, and some of sessions that have just ended.
const MAX_WAITING: usize = 4;
/// With more nodes than this, those that have not written lately are forgotten.
const MAX_NODES: usize = 1024;

#[derive(Default)]
pub struct RateLimit {
    nodes: Mutex<HashMap<NodeId, Usage>>,
}

struct Usage {
    /// The time until which the calls so far would take if `BURST` were 0.
    busy_until: Instant,
    waiting: usize,
}

impl RateLimit {
    /// Returns as soon as the node may write.
    pub async fn wait(&self, node: &NodeId) -> Result<(), Status> {
        let at = self.reserve(node, Instant::now())?;
        let _waiting = WaitingCall(self, node);
        sleep_until(at).await;
        Ok(())
    }

    fn reserve(&self, node: &NodeId, now: Instant) -> Result<Instant, Status> {
        let mut nodes = self.nodes.lock();
        if nodes.len() > MAX_NODES {
            nodes.retain(|_, usage| usage.waiting > 0 || usage.busy_until > now);
        }
        let usage = nodes.entry(node.clone()).or_insert(Usage { busy_until: now, waiting: 0 });
        if usage.waiting >= MAX_WAITING {
            let reason = format!(
                "node {node} reports more than {} times a second: wait for each answer",
                1000 / INTERVAL.as_millis()
            );
            return Err(Status::resource_exhausted(reason));
        }
        let begins = usage.busy_until.max(now);
        usage.busy_until = begins + INTERVAL;
        usage.waiting += 1;
        Ok(begins.checked_sub(INTERVAL * BURST).unwrap_or(now).max(now))
    }
}

/// Counts a call as waiting, until it is dropped. That also happens when the caller has disconnected.
struct WaitingCall<'a>(&'a RateLimit, &'a NodeId);

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        if let Some(usage) = self.0.nodes.lock().get_mut(self.1) {
            usage.waiting -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_waits_for_answers_is_delayed_but_never_refused() {
        let (limit, node) = (RateLimit::default(), NodeId::from("n1"));
        let begun = Instant::now();
        for _ in 0..=BURST {
            limit.wait(&node).await.unwrap();
        }
        assert_eq!(begun.elapsed(), Duration::ZERO);
        for _ in 0..100 {
            let called = Instant::now();
            limit.wait(&node).await.unwrap();
            assert!(called.elapsed() <= INTERVAL + Duration::from_millis(1), "{:?}", called.elapsed());
        }
        let other = Instant::now();
        limit.wait(&"n2".into()).await.unwrap();
        assert_eq!(other.elapsed(), Duration::ZERO, "another node is not affected");
    }

    #[tokio::test(start_paused = true)]
    async fn too_many_waiting_calls_of_a_node_are_refused() {
        let (limit, node) = (RateLimit::default(), NodeId::from("n1"));
        for _ in 0..=BURST {
            limit.wait(&node).await.unwrap();
        }
        let waiting: Vec<_> = (0..MAX_WAITING).map(|_| Box::pin(limit.wait(&node))).collect();
        let mut waiting = futures_util::future::join_all(waiting);
        assert!(futures_util::poll!(&mut waiting).is_pending());
        let refused = limit.wait(&node).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::ResourceExhausted);
        assert!(refused.message().contains("node n1 reports more than 10 times a second"));
        // Calls whose caller has disconnected do not count.
        drop(waiting);
        limit.wait(&node).await.unwrap();
    }

    proptest! {
        /// `calls` has the pause before each group of concurrent calls, and their number.
        #[test]
        fn the_rate_of_accepted_calls_is_bounded(calls in prop::collection::vec((0..300u64, 0..6usize), 1..60)) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
            runtime.block_on(async {
                let (limit, node) = (RateLimit::default(), NodeId::from("n1"));
                let (begun, mut passed) = (Instant::now(), Vec::new());
                for (pause, at_once) in calls {
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                    let calls = (0..at_once).map(|_| async {
                        limit.wait(&node).await.ok().map(|()| begun.elapsed())
                    });
                    passed.extend(futures_util::future::join_all(calls).await.into_iter().flatten());
                }
                for (i, first) in passed.iter().enumerate() {
                    for (count, last) in passed[i..].iter().enumerate() {
                        let allowed = u128::from(BURST) + 2 + (*last - *first).as_millis() / INTERVAL.as_millis();
                        assert!(count as u128 <= allowed, "{count} in {:?}", *last - *first);
                    }
                }
            });
        }
    }
}
