//! A store without Raft and disk, for tests of the parts that use a store. The state machine is the real one.

use std::time::Duration;

use parking_lot::Mutex;
use proto::model::Reachability;
use tokio::sync::watch;

use crate::state::change_set::Proposal;
use crate::state::machine::{Outcome, Position, ReplicatedState};
use crate::update::{self, Failure};
use crate::watch::{Feed, UnpublishedChanges};
use crate::{Leadership, Member, Term, read};

pub(crate) struct Memory {
    state: Mutex<Inner>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) members: watch::Sender<Vec<Member>>,
}

struct Inner {
    state: ReplicatedState,
    /// The number of coming proposals that are answered with a conflict.
    conflicts: usize,
}

/// The id of the only member.
pub(crate) const RAFT_ID: u64 = 1;

impl Memory {
    pub(crate) fn new() -> Self {
        let member = Member {
            raft_id: RAFT_ID,
            node_id: "memory".into(),
            addr: "memory:0".into(),
            voter: true,
            leader: true,
            reachability: Reachability::Reachable,
            lag: Some(0),
        };
        let leadership = Leadership { leading: Some(Term(1)), leader: Some(RAFT_ID) };
        Self {
            state: Mutex::new(Inner { state: ReplicatedState::default(), conflicts: 0 }),
            leadership: watch::Sender::new(leadership),
            members: watch::Sender::new(vec![member]),
        }
    }

    /// Encodes and decodes the proposal, as every replica does.
    pub(crate) fn propose(&self, proposal: &Proposal, feed: &Feed) -> Result<Outcome, Failure> {
        let read = update::entry(proposal)?.proposal();
        let proposal = read.map_err(|error| Failure::Unstorable(error.to_string()))?;
        let mut inner = self.state.lock();
        let index = inner.state.tables.index() + 1;
        if inner.conflicts > 0 {
            inner.conflicts -= 1;
            return Ok(Outcome::Conflict { index: index - 1 });
        }
        let leading = self.leadership.borrow().leading;
        let position = Position { index, term: leading.unwrap_or_default() };
        let (outcome, changes) = inner.state.apply(proposal, position);
        let mut news = UnpublishedChanges::default();
        news.add(&inner.state.tables, changes);
        feed.publish(inner.state.tables.clone(), news);
        feed.wake_waiters();
        Ok(outcome)
    }

    pub(crate) fn linearize(&self) -> Result<(), read::Error> {
        let leader = self.leadership.borrow().leader;
        leader.map(drop).ok_or(read::Error::NoQuorum(Duration::ZERO))
    }

    pub(crate) fn inject_conflicts(&self, count: usize) {
        self.state.lock().conflicts = count;
    }
}
