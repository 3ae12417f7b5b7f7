//! Decides which tasks are probed in each round, and which of them are silent.
//!
//! Pure. Each peer has a turn every second, in which a few of its tasks are probed in rotation. So a dead machine is
//! noticed as quickly with many tasks as with one. An unanswered probe is repeated in each round, and soon extends to all
//! tasks of its peer.
//!
//! Invariants: while all tasks answer, the rate of probes has a limit that depends neither on their number nor on that of the
//! peers. A task becomes silent only by unanswered probes, never by the passing of time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use proto::model::{NetworkId, NodeId, TaskId};

use crate::network::subtraction::{Silence, Silent};

pub const ROUND: Duration = Duration::from_millis(250);
const MIN_ROUNDS_PER_TURN: usize = 4;
/// With more than 500 peers, a turn has more rounds.
const MAX_PEERS_PER_ROUND: usize = 125;
/// The probes that the peers share in a turn. Each gets at least one.
const PROBES_PER_TURN: usize = 100;
/// New tasks are probed at once, since only a task that has answered can fall silent.
const MAX_NEW_PER_ROUND: usize = 250;
/// After this many unanswered probes, the other tasks of the peer are probed. One may only be slow.
const SUSPECT_AFTER: usize = 2;
const SILENT_AFTER: usize = 4;
/// A silence of 30 s gives up the task's connections.
const LOST_AFTER_ROUNDS: u64 = 120;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub network: NetworkId,
    pub address: IpAddr,
}

#[derive(Debug)]
struct Record {
    task: TaskId,
    node: NodeId,
    has_answered: bool,
    /// The probes since the last answer.
    unanswered: usize,
}

#[derive(Debug, Default)]
pub struct Schedule {
    records: BTreeMap<Target, Record>,
    /// The targets of each peer, in the order of their next probes.
    peers: BTreeMap<NodeId, VecDeque<Target>>,
    /// The peers that have not had their turn yet.
    waiting: Vec<NodeId>,
    /// The round in which the next turn begins.
    next_turn: u64,
    round: u64,
    new: VecDeque<Target>,
    /// The targets that were probed in the last round, and have not answered.
    awaited: BTreeSet<Target>,
    /// The peers of which a silent task has answered again, so that the others are probably back too.
    returned: BTreeSet<NodeId>,
    /// Each silent target, with the round in which it became so.
    silent: BTreeMap<Target, (u64, Silence)>,
    /// The networks whose targets can fall silent without having answered this process.
    presumed: BTreeSet<NetworkId>,
    changed: BTreeSet<NetworkId>,
}

impl Schedule {
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Does nothing if the target is known.
    pub fn insert(&mut self, target: Target, task: &TaskId, node: &NodeId) {
        if self.records.contains_key(&target) {
            return;
        }
        let record = Record { task: task.clone(), node: node.clone(), has_answered: false, unanswered: 0 };
        self.records.insert(target.clone(), record);
        self.peers.entry(node.clone()).or_default().push_back(target.clone());
        self.new.push_back(target);
    }

    pub fn remove(&mut self, target: &Target) {
        let Some(record) = self.records.remove(target) else { return };
        self.awaited.remove(target);
        self.end_silence(target);

        let targets = self.peers.entry(record.node.clone()).or_default();
        targets.retain(|other| other != target);
        if targets.is_empty() {
            self.peers.remove(&record.node);
        }
    }

    pub fn presume_answers(&mut self, network: &NetworkId, is_presumed: bool) {
        if is_presumed == self.presumed.contains(network) {
            return;
        }
        // The directory may have been replaced, and have forgotten the earlier report.
        if self.silent.keys().any(|target| target.network == *network) {
            self.changed.insert(network.clone());
        }

        if is_presumed {
            self.presumed.insert(network.clone());
        } else {
            self.presumed.remove(network);
            let is_unproven =
                |target: &&Target| target.network == *network && !self.records[target].has_answered;
            for target in Vec::from_iter(self.silent.keys().filter(is_unproven).cloned()) {
                self.end_silence(&target);
            }
        }
    }

    pub fn record_probe(&mut self, target: &Target) {
        if let Some(record) = self.records.get_mut(target) {
            record.unanswered += 1;
            self.awaited.insert(target.clone());
        }
    }

    pub fn record_answer(&mut self, target: &Target) {
        let Some(record) = self.records.get_mut(target) else { return };
        record.has_answered = true;
        record.unanswered = 0;
        let node = record.node.clone();

        self.awaited.remove(target);
        if self.end_silence(target) {
            self.returned.insert(node);
        }
    }

    /// Judges the last round, and returns the targets of this one, each with its number of unanswered probes.
    pub fn next_round(&mut self, now: SystemTime) -> Vec<(Target, usize)> {
        self.round += 1;
        let mut due = self.judge_awaited(now);
        self.give_up_lost();

        for node in std::mem::take(&mut self.returned) {
            due.extend(self.targets_of(&node).filter(|target| self.silent.contains_key(target)).cloned());
        }
        due.extend(self.new.drain(..self.new.len().min(MAX_NEW_PER_ROUND)));
        self.take_turns(&mut due);

        let with_attempt = |target| Some((self.records.get(&target)?.unanswered, target));
        due.into_iter().filter_map(with_attempt).map(|(attempt, target)| (target, attempt)).collect()
    }

    /// The networks whose silent tasks have changed since the last call, with those tasks.
    pub fn take_changes(&mut self) -> impl Iterator<Item = (NetworkId, Silent)> {
        std::mem::take(&mut self.changed).into_iter().map(|network| {
            let silent = self.silent.iter().filter(|(target, _)| target.network == network);
            let silent =
                silent.map(|(target, (_, silence))| (self.records[target].task.clone(), *silence)).collect();
            (network, silent)
        })
    }

    /// Returns the targets that the missing answers call for.
    fn judge_awaited(&mut self, now: SystemTime) -> BTreeSet<Target> {
        let mut due = BTreeSet::new();
        let mut suspects = BTreeSet::new();
        for target in std::mem::take(&mut self.awaited) {
            let record = &self.records[&target];
            let should_answer = record.has_answered || self.presumed.contains(&target.network);
            if record.unanswered < SILENT_AFTER {
                if should_answer && record.unanswered == SUSPECT_AFTER {
                    suspects.insert(record.node.clone());
                }
                due.insert(target);
            } else if should_answer && !self.silent.contains_key(&target) {
                self.changed.insert(target.network.clone());
                self.silent.insert(target, (self.round, Silence { since: now, is_lost: false }));
            }
        }

        for node in &suspects {
            due.extend(self.targets_of(node).filter(|target| self.records[target].unanswered == 0).cloned());
        }
        due
    }

    fn give_up_lost(&mut self) {
        for (target, (since, silence)) in &mut self.silent {
            if self.round == *since + LOST_AFTER_ROUNDS {
                silence.is_lost = true;
                self.changed.insert(target.network.clone());
            }
        }
    }

    fn take_turns(&mut self, due: &mut BTreeSet<Target>) {
        if self.waiting.is_empty() && self.round >= self.next_turn {
            self.waiting = self.peers.keys().cloned().collect();
            self.next_turn = self.round + MIN_ROUNDS_PER_TURN as u64;
        }

        let share = (PROBES_PER_TURN / self.peers.len().max(1)).max(1);
        let first = self.waiting.len().saturating_sub(MAX_PEERS_PER_ROUND);
        for node in self.waiting.drain(first..) {
            let Some(targets) = self.peers.get_mut(&node) else { continue };
            let count = share.min(targets.len());
            due.extend(targets.iter().take(count).cloned());
            targets.rotate_left(count);
        }
    }

    fn targets_of(&self, node: &NodeId) -> impl Iterator<Item = &Target> {
        self.peers.get(node).into_iter().flatten()
    }

    /// Returns whether the target was silent.
    fn end_silence(&mut self, target: &Target) -> bool {
        let was_silent = self.silent.remove(target).is_some();
        if was_silent {
            self.changed.insert(target.network.clone());
        }
        was_silent
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// Peers whose tasks answer unless they are in `dead`.
    #[derive(Default)]
    struct Swarm {
        schedule: Schedule,
        dead: BTreeSet<Target>,
        silent: Silent,
        probes: usize,
    }

    fn target(peer: u32, task: u32) -> Target {
        Target { network: "net".into(), address: Ipv4Addr::from_bits(peer << 8 | task).into() }
    }

    impl Swarm {
        fn unheard(peers: u32, tasks: u32) -> Self {
            let mut swarm = Self::default();
            for (peer, task) in (0..peers).flat_map(|peer| (0..tasks).map(move |task| (peer, task))) {
                swarm.schedule.insert(
                    target(peer, task),
                    &format!("{peer}.{task}").into(),
                    &format!("n{peer}").into(),
                );
            }
            swarm
        }

        fn new(peers: u32, tasks: u32) -> Self {
            let mut swarm = Self::unheard(peers, tasks);
            swarm.run(1 + (peers * tasks) as usize / MAX_NEW_PER_ROUND);
            swarm
        }

        fn run(&mut self, rounds: usize) {
            for _ in 0..rounds {
                for (target, _) in self.schedule.next_round(SystemTime::UNIX_EPOCH) {
                    self.probes += 1;
                    self.schedule.record_probe(&target);
                    if !self.dead.contains(&target) {
                        self.schedule.record_answer(&target);
                    }
                }
                if let Some((_, silent)) = self.schedule.take_changes().next() {
                    self.silent = silent;
                }
            }
        }
    }

    #[test]
    fn all_tasks_of_a_dead_machine_are_silent_within_ten_rounds_and_return_together() {
        for (peers, tasks, phase) in [(2, 1, 0), (2, 200, 1), (500, 10, 2), (500, 10, 3)] {
            let mut swarm = Swarm::new(peers, tasks);
            swarm.run(phase);

            swarm.dead.extend((0..tasks).map(|task| target(1, task)));
            swarm.run(10);
            assert_eq!(swarm.silent.len(), tasks as usize, "{peers} peers");

            swarm.dead.clear();
            swarm.run(MIN_ROUNDS_PER_TURN + 1);
            assert!(swarm.silent.is_empty());
        }
    }

    #[test]
    fn a_dead_task_is_found_beside_live_ones_and_lost_later() {
        let mut swarm = Swarm::new(3, 20);
        swarm.dead.insert(target(2, 7));

        swarm.run(8);
        assert_eq!(Vec::from_iter(swarm.silent.keys().map(TaskId::as_str)), ["2.7"]);
        assert!(!swarm.silent["2.7"].is_lost);

        swarm.run(LOST_AFTER_ROUNDS as usize);
        assert!(swarm.silent["2.7"].is_lost);

        swarm.schedule.remove(&target(2, 7));
        swarm.run(1);
        assert!(swarm.silent.is_empty());
    }

    #[test]
    fn a_task_that_has_never_answered_is_silent_only_while_that_is_presumed() {
        let mut swarm = Swarm::unheard(1, 1);
        swarm.dead.insert(target(0, 0));
        swarm.run(20);
        assert!(swarm.silent.is_empty());

        swarm.schedule.presume_answers(&"net".into(), true);
        swarm.run(5);
        assert_eq!(swarm.silent.len(), 1);

        swarm.schedule.presume_answers(&"net".into(), false);
        swarm.run(5);
        assert!(swarm.silent.is_empty());
    }

    #[test]
    fn rounds_without_probes_accuse_nobody() {
        let mut swarm = Swarm::new(2, 2);
        for _ in 0..100 {
            swarm.schedule.next_round(SystemTime::UNIX_EPOCH);
        }
        assert_eq!(swarm.schedule.take_changes().count(), 0);
    }

    #[test]
    fn the_rate_of_probes_has_a_limit() {
        for (peers, tasks, per_second) in [(2, 1, 2), (10, 100, 100), (1000, 10, 500), (5000, 1, 500)] {
            let mut swarm = Swarm::new(peers, tasks);
            swarm.probes = 0;
            swarm.run(40);
            assert_eq!(swarm.probes, 10 * per_second, "{peers} peers");
        }
    }
}
