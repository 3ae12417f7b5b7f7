//! Finds out by pings whether the machine of a silent node is still up.
//!
//! Missing answers count only for a machine that has answered lately, since firewalls may drop pings. They are counted
//! in pings and not in time, so a leader that was itself held up takes no machine for dead.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use ethernet::wireguard::probe_address;
use proto::model::{Node, NodeId};
use tokio::time::Instant;

use super::ping::Ping;

/// The shortest time between two pings of a machine. With less, a short outage of the network would move tasks.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// A node is late after so many intervals without a sign of life: four between its heartbeats, and two for their way.
const LATE: u32 = 6;
/// A machine is dead after so many pings in a row without an answer. They outlast a repeated ARP request.
const DEAD: u32 = 8;
/// A machine counts towards an outage after so many pings without an answer: well before the first one is dead.
const SUSPECT: u32 = 2;
/// Machines of nodes that are not late are pinged once in so many intervals, to know whether they answer at all.
const ROUTINE: u32 = 40;
/// An answer shows for so many intervals that pings get through: one routine ping may be lost.
const TRUSTED: u32 = 2 * ROUTINE + LATE + 2 * DEAD;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineState {
    Up,
    Dead,
    Unknown,
}

#[derive(Debug, Default)]
pub struct Machines {
    by_node: HashMap<NodeId, Machine>,
}

#[derive(Debug)]
struct Machine {
    addr: IpAddr,
    state: MachineState,
    last_ping: Option<Instant>,
    last_answer: Option<Instant>,
    /// The number of pings since the node is late.
    unanswered: u32,
}

/// The moment of a round of pings, and the time between two pings of a late node.
#[derive(Clone, Copy)]
struct Round {
    now: Instant,
    interval: Duration,
}

impl Round {
    fn is_within(self, intervals: u32, event: Option<Instant>) -> bool {
        event.is_some_and(|at| self.now.duration_since(at) < self.interval * intervals)
    }
}

impl Machines {
    /// Collects answers and sends the pings that are due. `nodes` come with the time of their last heartbeat; all others
    /// are forgotten. Must be called once in each `interval`.
    pub fn probe<'a>(
        &mut self,
        ping: &dyn Ping,
        nodes: impl Iterator<Item = (&'a Node, Option<Instant>)>,
        interval: Duration,
        now: Instant,
    ) {
        let round = Round { now, interval: interval.max(MIN_INTERVAL) };
        let answers: HashSet<IpAddr> = ping.answers().into_iter().collect();
        let mut known = std::mem::take(&mut self.by_node);
        self.by_node.reserve(known.len());
        for (node, last_heartbeat) in nodes {
            let Some(addr) = ping_target(node) else { continue };
            let same = known.remove_entry(&node.id).filter(|(_, machine)| machine.addr == addr);
            let (id, mut machine) = same.unwrap_or_else(|| (node.id.clone(), Machine::new(addr)));
            if answers.contains(&addr) {
                machine.last_answer = Some(now);
            }
            machine.probe(ping, last_heartbeat, round);
            self.by_node.insert(id, machine);
        }
        self.excuse_outage();
    }

    pub fn state(&self, node: &NodeId) -> MachineState {
        self.by_node.get(node).map_or(MachineState::Unknown, |machine| machine.state)
    }

    pub fn forget(&mut self, node: &NodeId) {
        self.by_node.remove(node);
    }

    /// Stops counting while most machines do not answer: the fault is then more likely in this manager's network, and
    /// its end must not find all tasks replaced.
    fn excuse_outage(&mut self) {
        let all = self.by_node.len();
        let suspects: Vec<_> =
            self.by_node.values_mut().filter(|machine| machine.unanswered >= SUSPECT).collect();
        if suspects.len() * 2 > all {
            for machine in suspects {
                (machine.unanswered, machine.state) = (SUSPECT, MachineState::Unknown);
            }
        }
    }
}

impl Machine {
    fn new(addr: IpAddr) -> Self {
        Self { addr, state: MachineState::Unknown, last_ping: None, last_answer: None, unanswered: 0 }
    }

    fn probe(&mut self, ping: &dyn Ping, last_heartbeat: Option<Instant>, round: Round) {
        let is_trusted = round.is_within(TRUSTED, self.last_answer);
        let is_late = !round.is_within(LATE, last_heartbeat.max(self.last_answer));
        if !is_late || !is_trusted {
            self.unanswered = 0;
        }
        self.state = match is_trusted {
            true if self.unanswered >= DEAD => MachineState::Dead,
            true => MachineState::Up,
            false => MachineState::Unknown,
        };
        if !round.is_within(if is_late { 1 } else { ROUTINE }, self.last_ping) {
            self.last_ping = Some(round.now);
            self.unanswered += u32::from(ping.send(self.addr) && is_late);
        }
    }
}

/// The router of a node behind NAT would answer in its place.
fn ping_target(node: &Node) -> Option<IpAddr> {
    match &node.wireguard {
        Some(own) if node.nat_addr().is_some() => Some(probe_address(own.address).into()),
        _ => node.status.addr.parse().ok(),
    }
}
