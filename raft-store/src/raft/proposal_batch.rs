//! Combines proposals that wait at the same time into one batch, which a follower sends to the leader, and the leader
//! to Raft.
//!
//! Each caller puts its proposals in a queue, and then waits for the answers or for its turn to send. The caller whose
//! turn it is sends all queued proposals. Only one batch is sent at a time: a second one would be answered sooner, but
//! smaller batches cost more. So a single client never waits for others, and hundreds of clients share the cost of a
//! message, a write and a round of replication. Proposals from followers join the queue of the leader.
//!
//! Invariant: a proposal that was taken from the queue is answered, or its caller learns that the outcome is unknown.

use std::collections::VecDeque;
use std::pin::pin;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::yield_now;

use crate::ids::RaftId;
use crate::raft_types::Address;
use crate::state::command::Command;
use crate::state::machine::Outcome;

/// The limits of one batch. They keep a message far below its limit, and a proposal that exceeds them is sent alone.
const MAX_BATCH_PROPOSALS: usize = 256;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// The number of times that the sender first lets concurrent callers run, so that they can queue their
/// proposals. With 32 clients, 7 % more objects are created each second. A single caller skips this, because
/// each yield wakes another thread.
const YIELDS_BEFORE_SENDING: usize = 2;

/// The result of one attempt to commit a proposal.
pub(crate) enum Attempt {
    Answered(Outcome),
    /// Nothing was changed. Another member may be the leader.
    Refused(Option<(RaftId, Address)>),
    /// Nothing was changed, since the disk of the only manager is full.
    NoSpace,
    /// The proposal may have been committed, or may be committed later.
    Unknown,
    Stopped,
}

#[derive(Default)]
pub(crate) struct ProposalBatcher {
    queue: Mutex<Queue>,
    turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<PendingProposal>,
    serial: u64,
    last_batch_len: usize,
}

pub(crate) struct PendingProposal {
    serial: u64,
    pub(crate) command: Command,
    /// Sending fails if the caller has stopped waiting.
    pub(crate) answer: oneshot::Sender<Attempt>,
}

impl ProposalBatcher {
    pub(crate) async fn submit<F: Future<Output = ()>>(
        &self,
        command: Command,
        send: impl Fn(Vec<PendingProposal>) -> F,
    ) -> Attempt {
        self.submit_all(vec![command], send).await.pop().unwrap_or(Attempt::Unknown)
    }

    /// Submits proposals and returns their answers, in order.
    ///
    /// The future may be dropped. The proposals, and others in the same batch, may then have been made or not. A future
    /// that is neither dropped nor polled may block all other callers, as a lock would.
    pub(crate) async fn submit_all<F: Future<Output = ()>>(
        &self,
        commands: Vec<Command>,
        send: impl Fn(Vec<PendingProposal>) -> F,
    ) -> Vec<Attempt> {
        let (last, answers) = self.queue.lock().push(commands);
        let answers = answers.into_iter().map(async |answer| answer.await.unwrap_or(Attempt::Unknown));
        let mut answers = pin!(join_all(answers));
        loop {
            let turn = tokio::select! {
                biased;
                answers = &mut answers => return answers,
                turn = self.turn.lock() => turn,
            };

            if self.queue.lock().is_contended() {
                for _ in 0..YIELDS_BEFORE_SENDING {
                    yield_now().await;
                }
            }

            let batch = self.queue.lock().take();
            if !batch.is_empty() {
                send(batch).await;
            }
            drop(turn);
            if !self.queue.lock().holds(last) {
                return answers.await;
            }
        }
    }
}

impl Queue {
    /// Returns the serial number of the last proposal, and the receivers of the answers.
    fn push(&mut self, commands: Vec<Command>) -> (u64, Vec<oneshot::Receiver<Attempt>>) {
        let mut push = |command| {
            let (answer, answered) = oneshot::channel();
            self.serial += 1;
            self.waiting.push_back(PendingProposal { serial: self.serial, command, answer });
            answered
        };
        let answers = commands.into_iter().map(&mut push).collect();
        (self.serial, answers)
    }

    /// Takes a batch of the oldest proposals whose callers still wait.
    fn take(&mut self) -> Vec<PendingProposal> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(next) = self.waiting.pop_front() {
            if next.answer.is_closed() {
                continue;
            }
            bytes += next.command.bytes.len();
            if !batch.is_empty() && (bytes > MAX_BATCH_BYTES || batch.len() == MAX_BATCH_PROPOSALS) {
                self.waiting.push_front(next);
                break;
            }
            batch.push(next);
        }

        self.last_batch_len = batch.len();
        batch
    }

    /// Returns whether proposals arrive concurrently, so that more are likely to follow at once.
    fn is_contended(&self) -> bool {
        self.waiting.len() > 1 || self.last_batch_len > 1
    }

    /// Returns whether the queue still holds the proposal. Proposals leave it in the order in which they came.
    fn holds(&self, serial: u64) -> bool {
        self.waiting.front().is_some_and(|first| first.serial <= serial)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn of(size: usize) -> Vec<Command> {
        vec![Command::new(vec![0; size].into())]
    }

    fn sizes(batch: &[PendingProposal]) -> Vec<usize> {
        batch.iter().map(|waiting| waiting.command.bytes.len()).collect()
    }

    #[test]
    fn a_batch_has_all_waiting_proposals_in_order_but_not_the_abandoned_ones() {
        let mut queue = Queue::default();
        let waiting: Vec<_> = [1, 2, 3].map(|size| queue.push(of(size))).into();
        let gave_up = queue.push(of(4));
        drop(gave_up);
        assert!(queue.holds(waiting[0].0));
        assert_eq!(sizes(&queue.take()), [1, 2, 3]);
        assert!(!queue.holds(waiting[2].0));
        assert!(queue.take().is_empty());
    }

    #[test]
    fn a_single_caller_sends_without_yielding() {
        let batcher = ProposalBatcher::default();
        let submitted = batcher.submit_all(of(1), async |_batch| {});

        assert!(submitted.now_or_never().is_some());
    }

    #[test]
    fn the_queue_is_contended_until_a_proposal_is_sent_alone() {
        let mut queue = Queue::default();
        let _concurrent = [queue.push(of(1)), queue.push(of(2))];
        assert!(queue.is_contended());

        queue.take();
        let _alone = queue.push(of(3));
        assert!(queue.is_contended());

        queue.take();
        assert!(!queue.is_contended());
    }

    #[test]
    fn a_batch_is_bounded_but_never_empty() {
        let mut queue = Queue::default();
        let waiting = [MAX_BATCH_BYTES + 1, 1, MAX_BATCH_BYTES].map(|size| queue.push(of(size)));
        assert_eq!(sizes(&queue.take()), [MAX_BATCH_BYTES + 1]);
        assert!(!queue.holds(waiting[0].0) && queue.holds(waiting[1].0));
        assert_eq!(sizes(&queue.take()), [1]);
        assert_eq!(sizes(&queue.take()), [MAX_BATCH_BYTES]);
        let many: Vec<_> = (0..=MAX_BATCH_PROPOSALS).map(|_| queue.push(of(1))).collect();
        assert_eq!(queue.take().len(), MAX_BATCH_PROPOSALS);
        assert!(queue.holds(many[MAX_BATCH_PROPOSALS].0));
    }
}
