//! Follows the metrics of Raft and publishes which member leads and which members are reachable.
//!
//! Invariant: a manager that is shown as the leader has applied all entries from before its term.

pub(crate) mod transfer;

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, ServerState};
use parking_lot::Mutex;
use proto::model::Reachability;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::membership::{self, Member};
use super::replica::Raft;
use super::transport::Peers;
use crate::ids::{RaftId, Term};
use crate::options::Timing;
use crate::raft_types::{Group, Metrics, ServerMetrics, term};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term in which this manager leads. Its view then includes everything that was committed before the term.
    /// `None` while it cannot reach a quorum.
    pub leading: Option<Term>,
    /// The member that this manager follows and has recently heard from. A manager that is cut off, or was removed from
    /// the group, knows no leader.
    pub leader: Option<RaftId>,
}

/// The time of the last message from a leader, or from any member. Raft itself shows the leader that it would follow,
/// however long that one has been silent.
#[derive(Debug, Default)]
pub(crate) struct LastContact(Mutex<Option<Instant>>);

impl LastContact {
    pub(crate) fn update(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn is_within(&self, contact_timeout: Duration) -> bool {
        let last = *self.0.lock();
        last.is_some_and(|at| at.elapsed() < contact_timeout)
    }
}

/// Publishes the leadership and the members whenever the metrics of Raft change.
pub(crate) struct Observer {
    metrics: WatchReceiverOf<Group, Metrics>,
    server_metrics: WatchReceiverOf<Group, ServerMetrics>,
    me: RaftId,
    peers: Arc<Peers>,
    last_contact: Arc<LastContact>,
    contact_timeout: Duration,
    leadership: watch::Sender<Leadership>,
    /// Wakes the waiters in the order in which they came, which `watch` does not.
    changed: Arc<Notify>,
    members: watch::Sender<Vec<Member>>,
    failed: watch::Sender<Option<String>>,
}

impl Observer {
    pub(crate) fn new(
        raft: &Raft,
        me: RaftId,
        peers: Arc<Peers>,
        last_contact: Arc<LastContact>,
        timing: &Timing,
    ) -> Self {
        Self {
            metrics: raft.metrics(),
            server_metrics: raft.server_metrics(),
            me,
            peers,
            last_contact,
            contact_timeout: timing.contact_timeout(),
            leadership: watch::Sender::default(),
            changed: Arc::default(),
            members: watch::Sender::default(),
            failed: watch::Sender::default(),
        }
    }

    pub(crate) fn receivers(
        &self,
    ) -> (watch::Receiver<Leadership>, watch::Receiver<Vec<Member>>, watch::Receiver<Option<String>>) {
        (self.leadership.subscribe(), self.members.subscribe(), self.failed.subscribe())
    }

    /// Returns the notifications that follow each change of the leadership.
    pub(crate) fn changed(&self) -> Arc<Notify> {
        self.changed.clone()
    }

    pub(crate) async fn run(mut self, stop: CancellationToken) {
        loop {
            let metrics = self.metrics.borrow_and_update().clone();
            if !self.observe(&metrics) {
                break;
            }
            let settled = self.is_settled();
            let changed = async {
                if settled { self.server_metrics.changed().await } else { self.metrics.changed().await }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                changed = changed => if changed.is_err() {
                    // The last metrics show why Raft has stopped.
                    let metrics = self.metrics.borrow_watched().clone();
                    self.observe(&metrics);
                    break;
                },
                // The loss of a quorum or of the leader shows in no new metrics, only in their absence.
                () = sleep(self.contact_timeout / 4) => {}
            }
        }
        self.publish(Leadership::default());
        drop(self.leadership);
        self.changed.notify_waiters();
    }

    /// Returns whether the leader is known and leads already. Then only the metrics of the server are followed: the
    /// full ones change with every entry, and matter only until there is a leader that has applied the entries of
    /// earlier terms.
    fn is_settled(&self) -> bool {
        let Leadership { leading, leader } = *self.leadership.borrow();
        leader.is_some_and(|leader| leader != self.me || leading.is_some())
    }

    fn publish(&self, leadership: Leadership) {
        let changes = |known: &mut Leadership| std::mem::replace(known, leadership) != leadership;
        if self.leadership.send_if_modified(changes) {
            self.changed.notify_waiters();
        }
    }

    fn observe(&self, metrics: &Metrics) -> bool {
        if let Err(fatal) = &metrics.running_state {
            self.failed.send_replace(Some(fatal.to_string()));
            self.publish(Leadership::default());
            return false;
        }
        let leadership = leadership(metrics, self.me, &self.last_contact, self.contact_timeout);
        self.publish(leadership);
        let members = membership::members(metrics, self.me, leadership.leader, self.contact_timeout);
        self.members.send_if_modified(|known| {
            if without_lag(known) == without_lag(&members) {
                return false;
            }
            self.peers.update_members(&members);
            if leadership.leading.is_some() {
                log_reachability(known, &members);
            }
            *known = members;
            true
        });
        true
    }
}

fn log_reachability(before: &[Member], now: &[Member]) {
    for Member { raft_id, node_id: node, addr, reachability, .. } in now {
        let was = before.iter().find(|member| member.raft_id == *raft_id).map(|member| member.reachability);
        match (was, reachability) {
            (Some(Reachability::Unreachable), Reachability::Reachable) => {
                tracing::info!(%node, addr, "a manager answers the leader");
            }
            (Some(Reachability::Reachable | Reachability::Unknown), Reachability::Unreachable) => {
                tracing::warn!(%node, addr, "a manager does not answer the leader: check its swarmd and the network");
            }
            _ => {}
        }
    }
}

/// Returns the members without their lag, which changes with every entry.
fn without_lag(members: &[Member]) -> Vec<Member> {
    members.iter().map(|member| Member { lag: None, ..member.clone() }).collect()
}

pub(crate) fn leadership(
    metrics: &Metrics,
    me: RaftId,
    last_contact: &LastContact,
    contact_timeout: Duration,
) -> Leadership {
    if metrics.current_leader != Some(me) || metrics.state != ServerState::Leader {
        let leader =
            metrics.current_leader.filter(|leader| *leader != me && last_contact.is_within(contact_timeout));
        return Leadership { leading: None, leader };
    }
    let alone = metrics.membership_config.voter_ids().count() == 1;
    let reaches_quorum = metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < contact_timeout);
    if !alone && !reaches_quorum {
        return Leadership::default();
    }
    let now = Term(metrics.vote.leader_id.term);
    // Once an entry of the term is applied, all earlier entries are.
    let caught_up = metrics.last_applied.as_ref().is_some_and(|applied| term(applied) == now);
    Leadership { leading: caught_up.then_some(now), leader: Some(me) }
}
