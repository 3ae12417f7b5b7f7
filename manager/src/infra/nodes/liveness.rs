//! Declares nodes down that send no heartbeats any more.
//!
//! Every manager passes the heartbeats of its nodes on to the leader, and only the leader declares a node down.
//! Heartbeats are kept in memory, never in the log: a new leader has none, and gives every node the whole time again. A
//! node whose session has ended is not down, since it may be moving to another manager. Only missing heartbeats count.
//! For how long they may be missing depends on whether the node's machine answers pings: see `machines` and `verdict`.
//!
//! A manager that cannot reach the leader for a whole period closes its sessions, and its nodes move to other managers.
//!
//! Invariant: a node that sends its heartbeats in time, to any manager, is not declared down while that manager
//! reaches the leader. The time for which the leader itself is held up counts against no node.

mod last_heartbeats;
mod machines;
pub mod ping;
mod verdict;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use proto::model::{Node, NodeId, NodeState};
use proto::raft::liveness_client::LivenessClient;
use proto::raft::{BeatRequest, BeatResponse, liveness_server};
use raft_store::{Store, Tables, Term, UpdateError};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status};

use crate::infra::managers::{Connections, Managers};
use crate::rules::heartbeat;
use last_heartbeats::{LastHeartbeats, Silence, SilenceLimit};
use machines::Machines;
use ping::Ping;
use verdict::Verdict;

/// Heartbeats are passed on, and silent nodes looked for, this many times between two heartbeats of a node: a heartbeat is
/// then hardly older at the leader than at the manager that got it.
const ROUNDS_PER_HEARTBEAT: u32 = 4;

/// A manager tries at least so many times in a period to reach the leader, before it sends its nodes away.
const ATTEMPTS_PER_PERIOD: u32 = 4;

pub struct Liveness {
    heartbeats: Mutex<Heartbeats>,
    reaches_leader: watch::Sender<bool>,
}

impl Default for Liveness {
    fn default() -> Self {
        Self { heartbeats: Mutex::default(), reaches_leader: watch::Sender::new(true) }
    }
}

#[derive(Default)]
struct Heartbeats {
    /// The heartbeats of all nodes, while this manager leads in that term.
    leading: Option<(Term, LastHeartbeats)>,
    /// The nodes whose heartbeats have not been passed on to the leader yet.
    unsent: BTreeSet<NodeId>,
    /// The wall clock in the leader's last answer, and when that arrived.
    leader_time: Option<(SystemTime, Instant)>,
}

impl Liveness {
    /// Records a heartbeat, or another call that shows that the node is up.
    pub fn record(&self, node: &NodeId) {
        let mut heartbeats = self.heartbeats.lock();
        match &mut heartbeats.leading {
            Some((_, last)) => last.record(node.clone(), Instant::now()),
            None => {
                heartbeats.unsent.insert(node.clone());
            }
        }
    }

    /// Shows whether heartbeats get from this manager to the leader. In its first period a manager is assumed to reach
    /// the leader.
    pub fn reaches_leader(&self) -> watch::Receiver<bool> {
        self.reaches_leader.subscribe()
    }

    /// The leader's wall clock, with which all nodes compare their own. `None` under a leader of version 0.3
    /// or earlier.
    pub fn leader_time(&self) -> Option<SystemTime> {
        let heartbeats = self.heartbeats.lock();
        if heartbeats.leading.is_some() {
            return Some(SystemTime::now());
        }
        heartbeats.leader_time.and_then(|(time, received)| time.checked_add(received.elapsed()))
    }

    /// Records heartbeats that another manager has passed on. Returns false if this manager does not lead.
    fn record_relayed(&self, nodes: Vec<String>) -> bool {
        let mut heartbeats = self.heartbeats.lock();
        let Some((_, last)) = &mut heartbeats.leading else { return false };
        let now = Instant::now();
        nodes.into_iter().for_each(|node| last.record(node.into(), now));
        true
    }

    /// Declares silent nodes down while this manager leads, and passes heartbeats on while it does not. Runs until
    /// cancelled.
    pub async fn run(
        &self,
        store: &Store,
        connections: &Connections,
        ping: &dyn Ping,
        cancel: &CancellationToken,
    ) {
        let rounds = async { tokio::join!(self.watch_nodes(store, ping), self.relay(store, connections)) };
        cancel.run_until_cancelled(rounds).await;
    }

    async fn watch_nodes(&self, store: &Store, ping: &dyn Ping) {
        let (mut limit, mut machines) = (SilenceLimit::default(), Machines::default());
        let mut due = Instant::now();
        loop {
            let (view, now) = (store.view(), Instant::now());
            let (limit, round) = (limit.update(heartbeat::period(&view), now), round(&view));
            let pause = now.saturating_duration_since(due);
            due = now + round;

            match store.leadership().borrow().leading {
                Some(term) => self.begin_term(term),
                None => self.end_term(),
            }
            let up: Vec<&Node> = view
                .nodes()
                .iter()
                .map(Arc::as_ref)
                .filter(|node| node.status.state != NodeState::Down)
                .collect();
            if let Some((term, silences)) = self.silences(&up, pause, now) {
                let nodes = || up.iter().copied().zip(silences.iter().copied());
                machines.probe(
                    ping,
                    nodes().map(|(node, silence)| (node, silence.last_heartbeat)),
                    round,
                    now,
                );
                let verdicts: Vec<Verdict> = nodes()
                    .filter_map(|(node, silence)| {
                        verdict::judge(&view, node, silence, machines.state(&node.id), limit)
                    })
                    .collect();
                self.declare(store, term, &verdicts, &mut machines).await;
            } else {
                // No node is late for a follower. It only learns which machines answer, in case it gets elected.
                machines.probe(ping, up.iter().map(|node| (*node, Some(now))), round, now);
            }
            // The view would keep the objects that are replaced meanwhile in memory.
            drop(view);
            tokio::time::sleep(round).await;
        }
    }

    async fn relay(&self, store: &Store, connections: &Connections) {
        let (managers, mut last_reached) = (Managers::of(store), Instant::now());
        loop {
            let (period, round) = (heartbeat::period(&store.view()), round(&store.view()));
            let attempt = period / ATTEMPTS_PER_PERIOD;
            let leads = store.leadership().borrow().leading.is_some();
            if leads || !self.heartbeats.lock().unsent.is_empty() || last_reached.elapsed() >= attempt {
                let outcome =
                    if leads { Ok(()) } else { self.pass_on(&managers, connections, attempt).await };
                if outcome.is_ok() {
                    last_reached = Instant::now();
                }
                let was_removed = outcome == Err(Code::PermissionDenied);
                self.set_reaches_leader(!was_removed && last_reached.elapsed() < period);
            }
            tokio::time::sleep(round).await;
        }
    }

    fn begin_term(&self, term: Term) {
        let mut heartbeats = self.heartbeats.lock();
        if heartbeats.leading.as_ref().is_none_or(|(current, _)| *current != term) {
            heartbeats.leading = Some((term, LastHeartbeats::default()));
            heartbeats.unsent.clear();
        }
    }

    fn end_term(&self) {
        self.heartbeats.lock().leading = None;
    }

    /// Returns the silence of each node. None if this manager does not lead.
    fn silences(&self, nodes: &[&Node], pause: Duration, now: Instant) -> Option<(Term, Vec<Silence>)> {
        let mut heartbeats = self.heartbeats.lock();
        let (term, last) = heartbeats.leading.as_mut()?;
        last.discount(pause, now);
        Some((*term, last.silences(nodes.iter().map(|node| &node.id), now)))
    }

    /// Forgets the nodes that are down afterwards, so that one that is back by the next round has the whole time again. If
    /// the store refuses the change, the next round finds the same nodes.
    async fn declare(&self, store: &Store, term: Term, verdicts: &[Verdict], machines: &mut Machines) {
        match verdict::write(store, term, verdicts).await {
            Ok(()) => {
                let Some((_, last)) = &mut self.heartbeats.lock().leading else { return };
                for verdict in verdicts.iter().filter(|verdict| verdict.state == NodeState::Down) {
                    last.forget(&verdict.node);
                    machines.forget(&verdict.node);
                }
            }
            Err(UpdateError::LostLeadership) => {}
            Err(error) => tracing::warn!(%error, "cannot change the state of silent nodes"),
        }
    }

    /// Calls the leader even if there are no heartbeats, to find out whether it can be reached.
    async fn pass_on(
        &self,
        managers: &Managers,
        connections: &Connections,
        timeout: Duration,
    ) -> Result<(), Code> {
        let nodes = std::mem::take(&mut self.heartbeats.lock().unsent);
        let sent = tokio::time::timeout(timeout, send(managers, connections, &nodes)).await;
        let sent = sent.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer from the leader")));
        match sent {
            Ok(time) => {
                self.heartbeats.lock().leader_time = time.map(|time| (time, Instant::now()));
                Ok(())
            }
            Err(error) => {
                tracing::debug!(%error, "cannot pass heartbeats on to the leader");
                self.heartbeats.lock().unsent.extend(nodes);
                Err(error.code())
            }
        }
    }

    fn set_reaches_leader(&self, reaches: bool) {
        if self.reaches_leader.send_if_modified(|before| std::mem::replace(before, reaches) != reaches) {
            if reaches {
                tracing::info!("this manager reaches the leader again");
            } else {
                tracing::warn!("this manager does not reach the leader: its nodes go to other managers");
            }
        }
    }
}

/// Returns the leader's wall clock.
async fn send(
    managers: &Managers,
    connections: &Connections,
    nodes: &BTreeSet<NodeId>,
) -> Result<Option<SystemTime>, Status> {
    let leader = managers.leader_addr().ok_or_else(|| Status::unavailable("there is no leader"))?;
    let node_ids = nodes.iter().map(ToString::to_string).collect();
    let answer = LivenessClient::new(connections.channel(&leader)).beat(BeatRequest { node_ids }).await?;
    Ok(answer.into_inner().time.and_then(|time| time.try_into().ok()))
}

fn round(view: &Tables) -> Duration {
    heartbeat::interval(view) / ROUNDS_PER_HEARTBEAT
}

/// Receives the heartbeats that other managers pass on.
pub struct Listener(pub Arc<Liveness>);

#[compile_once::async_trait]
impl liveness_server::Liveness for Listener {
    async fn beat(&self, request: Request<BeatRequest>) -> Result<Response<BeatResponse>, Status> {
        if self.0.record_relayed(request.into_inner().node_ids) {
            return Ok(Response::new(BeatResponse { time: Some(SystemTime::now().into()) }));
        }
        Err(Status::failed_precondition("this manager does not lead"))
    }
}

#[cfg(test)]
mod tests;
