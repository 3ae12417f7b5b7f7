//! A store without Raft and disk, for tests of the parts that use a store. The state machine is the real one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::Clock;
use proto::model::{NodeId, Reachability};
use tokio::sync::watch;

use super::{Backend, Inner, Store};
use crate::host::random;
use crate::ids::{RaftId, Term};
use crate::raft::leadership::Leadership;
use crate::raft::membership::{self, Member};
use crate::raft::membership_change::MembershipChange;
use crate::read;
use crate::shared_clock::SharedClock;
use crate::state::change_set::Proposal;
use crate::state::machine::{Outcome, Position, ReplicatedState};
use crate::update::{self, Failure};
use crate::watch::{Feed, UnpublishedChanges, View};

pub(crate) struct Memory {
    state: Mutex<State>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) members: watch::Sender<Vec<Member>>,
    /// `None` if the store takes the time as it is given.
    pub(crate) clock: Option<SharedClock>,
}

struct State {
    state: ReplicatedState,
    /// The number of coming proposals that are answered with a conflict.
    conflicts: usize,
}

/// The id of the only member.
pub(crate) const RAFT_ID: u64 = 1;

impl Store {
    /// Makes a store without Raft and disk, with the real state machine. It leads, in term 1.
    pub fn in_memory() -> Self {
        Self::in_memory_with_clock(Clock::system())
    }

    pub fn in_memory_with_clock(clock: Clock) -> Self {
        let feed = Arc::new(Feed::new(View::default()));
        Self(Arc::new(Inner { feed, clock, backend: Backend::Memory(Box::new(Memory::new())) }))
    }

    /// Makes a store in memory as a manager finds it at its start: with the state in `view`, and with the swarm's time
    /// starting from the `wall` clock. Its only member is the manager of `node_id`.
    pub fn in_memory_from(view: View, wall: Clock, node_id: NodeId, addr: &str) -> Self {
        let shared = SharedClock::new(wall);
        let clock = shared.reader();
        let memory = Memory { clock: Some(shared), ..Memory::new() };
        memory.state.lock().state.tables = (*view).clone();
        memory.members.send_modify(|members| {
            members[0].node_id = node_id;
            members[0].addr = addr.into();
        });

        let feed = Arc::new(Feed::new(view));
        Self(Arc::new(Inner { feed, clock, backend: Backend::Memory(Box::new(memory)) }))
    }

    /// Makes the next `count` proposals conflict. Only for a store in memory.
    pub fn inject_conflicts(&self, count: usize) {
        if let Backend::Memory(memory) = &self.0.backend {
            memory.inject_conflicts(count);
        }
    }

    /// Sets what `leadership` shows from now on; updates for another term are refused. Only for a store in memory.
    pub fn set_leadership(&self, leadership: Leadership) {
        if let Backend::Memory(memory) = &self.0.backend {
            memory.leadership.send_replace(leadership);
        }
    }
}

impl Memory {
    fn new() -> Self {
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
            state: Mutex::new(State { state: ReplicatedState::default(), conflicts: 0 }),
            leadership: watch::Sender::new(leadership),
            members: watch::Sender::new(vec![member]),
            clock: None,
        }
    }

    /// Makes an entry of the proposal, with the same checks as a replicated store.
    pub(crate) fn propose(&self, proposal: Proposal, feed: &Feed) -> Result<Outcome, Failure> {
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

    pub(crate) fn change_members(&self, wanted: MembershipChange) -> Result<RaftId, membership::Error> {
        match wanted {
            MembershipChange::Add { node_id, addr } => {
                let raft_id = random();
                let member = Member {
                    raft_id,
                    node_id,
                    addr,
                    voter: true,
                    leader: false,
                    reachability: Reachability::Reachable,
                    lag: Some(0),
                };
                self.members.send_modify(|members| members.push(member));
                Ok(raft_id)
            }
            MembershipChange::Remove(raft_id) if raft_id == RAFT_ID => Err(membership::Error::LastManager),
            MembershipChange::Remove(raft_id) => {
                self.members.send_modify(|members| members.retain(|member| member.raft_id != raft_id));
                Ok(raft_id)
            }
            MembershipChange::Transfer => Err(membership::Error::NoSuccessor),
        }
    }

    fn inject_conflicts(&self, count: usize) {
        self.state.lock().conflicts = count;
    }
}
