//! A model of the nodes with their kernels, in which messages have any delay. Its nodes react to a message as `worker`
//! and `netdriver` do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proptest::prelude::*;
use proto::model::{Keyring, NodeId};
use proto::network::Handover;

use super::tests::{id, keyring};
use super::{Recipients, Report, apply_report, between, is_over};

type Incarnation = u16;
/// Own incarnation, peer, and the peer's incarnation: both directions.
type Association = (Incarnation, usize, Incarnation);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Swarmd restarts; the kernel keeps its associations.
    Restart(usize),
    /// The machine restarts, or an operator has flushed the associations of its kernel.
    Reboot(usize),
    /// Its last task ends.
    Leave(usize),
    Forget(usize),
    Return(usize),
    /// The state of the nodes as the managers see it, which may be wrong.
    Down(usize, bool),
    /// The managers send the node its view of the network.
    Send(usize),
    /// The oldest view that is under way arrives.
    Receive(usize),
    /// The node changes its kernel according to the last view.
    Reconcile(usize),
    Report(usize),
    /// Any of the reports that are under way.
    Deliver(usize),
    /// All of these of one node, in order and at once.
    Round(usize),
    /// The managers drop the old key, if no node needs it any more.
    DropOldKey,
}

#[derive(Clone, Debug)]
struct View {
    own: Option<Incarnation>,
    roster: u64,
    members: BTreeMap<usize, (Incarnation, Handover, bool)>,
}

#[derive(Debug, Default)]
struct Node {
    takes_part: bool,
    is_down: bool,
    incarnation: Incarnation,
    view: Option<View>,
    in_flight: VecDeque<View>,
    needs_view: bool,
    receives: u64,
    sends: u64,
    passed_over: BTreeSet<NodeId>,
    associations: BTreeSet<Association>,
    policies: BTreeMap<usize, (Incarnation, Incarnation)>,
    used: BTreeSet<Association>,
}

struct Model {
    keyring: Keyring,
    nodes: Vec<Node>,
    last_incarnation: Incarnation,
    reports: Vec<(usize, Report)>,
}

fn bytes(incarnation: Incarnation) -> [u8; 16] {
    let [high, low] = incarnation.to_be_bytes();
    std::array::from_fn(|i| if i == 0 { high } else { low })
}

fn number(bytes: [u8; 16]) -> Incarnation {
    Incarnation::from_be_bytes([bytes[0], bytes[1]])
}

impl Model {
    fn new(count: usize) -> Self {
        let nodes = (0..count).map(|_| Node::default()).collect();
        let mut model = Self { keyring: keyring(), nodes, last_incarnation: 0, reports: Vec::new() };
        (0..count).for_each(|node| model.apply(Step::Return(node)));
        model.settle();
        model
    }

    fn change(&mut self, write: impl FnOnce(&mut Keyring)) {
        let before = self.keyring.clone();
        write(&mut self.keyring);
        let recipients = Recipients::of_change(&before, &self.keyring);
        for (number, node) in self.nodes.iter_mut().enumerate() {
            node.needs_view |= recipients.has(&id(number));
        }
    }

    fn send_to_all(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.needs_view = true);
    }

    fn change_incarnation(&mut self, node: usize) {
        self.last_incarnation += 1;
        let node = &mut self.nodes[node];
        (node.incarnation, node.receives, node.sends) = (self.last_incarnation, 0, 0);
        node.passed_over.clear();
    }

    /// Starts a new process of swarmd, which has no state in memory.
    fn start_process(&mut self, node: usize) {
        self.change_incarnation(node);
        let node = &mut self.nodes[node];
        (node.view, node.needs_view) = (None, true);
        node.in_flight.clear();
        // It does not know the associations with which an earlier process has sent, so it has another incarnation.
        node.used.clear();
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Restart(node) if self.nodes[node].takes_part => self.start_process(node),
            Step::Reboot(node) if self.nodes[node].takes_part => {
                self.nodes[node].associations.clear();
                self.nodes[node].policies.clear();
                self.start_process(node);
            }
            Step::Leave(node) if self.nodes[node].takes_part => {
                self.nodes[node].takes_part = false;
                self.nodes[node].associations.clear();
                self.nodes[node].policies.clear();
                self.send_to_all();
            }
            Step::Forget(node) if !self.nodes[node].takes_part => {
                self.change(|keyring| _ = keyring.members.remove(&id(node)));
            }
            Step::Return(node) if !self.nodes[node].takes_part => {
                self.nodes[node].takes_part = true;
                self.start_process(node);
                self.send_to_all();
            }
            Step::Down(node, is_down) => {
                self.nodes[node].is_down = is_down;
                self.send_to_all();
            }
            Step::DropOldKey => self.drop_old_key(),
            Step::Round(node) => {
                let steps =
                    [Step::Send(node), Step::Receive(node), Step::Reconcile(node), Step::Report(node)];
                steps.into_iter().for_each(|step| self.apply(step));
                self.apply(Step::Deliver(self.reports.len().saturating_sub(1)));
            }
            step => self.deliver(step),
        }
    }

    /// Applies a step of the messages between managers and nodes.
    fn deliver(&mut self, step: Step) {
        match step {
            Step::Send(node) if self.nodes[node].takes_part && self.nodes[node].needs_view => {
                let view = self.view(node);
                self.nodes[node].needs_view = false;
                self.nodes[node].in_flight.push_back(view);
            }
            Step::Receive(node) => {
                if let Some(view) = self.nodes[node].in_flight.pop_front() {
                    self.nodes[node].view = Some(view);
                }
            }
            Step::Reconcile(node) if self.nodes[node].takes_part && !self.nodes[node].reconcile() => {
                self.change_incarnation(node);
            }
            Step::Report(node) if self.nodes[node].takes_part => {
                let report = self.nodes[node].report();
                self.reports.extend(report.map(|report| (node, report)));
            }
            Step::Deliver(which) if !self.reports.is_empty() => {
                let (node, report) = self.reports.remove(which % self.reports.len());
                if self.nodes[node].takes_part {
                    self.change(|keyring| apply_report(keyring, &id(node), &report));
                }
            }
            _ => {}
        }
    }

    fn drop_old_key(&mut self) {
        let up = |node: &&Node| node.takes_part && !node.is_down;
        let ids: Vec<NodeId> = (0..self.nodes.len()).filter(|n| up(&&self.nodes[*n])).map(id).collect();
        let members = ids.iter().all(|id| self.keyring.members.contains_key(id));
        // Nodes that are down lose what they had of the old key.
        if members && ids.len() == self.nodes.len() && is_over(&self.keyring, &ids.iter().collect()) {
            self.change(|keyring| keyring.settled = keyring.roster);
        }
    }

    fn view(&self, recipient: usize) -> View {
        let incarnation = |node: usize| {
            let member = self.keyring.members.get(&id(node)).filter(|_| self.nodes[node].takes_part);
            member.map(|member| number(member.incarnation))
        };
        let others = (0..self.nodes.len()).filter(|node| *node != recipient);
        let members = others.filter_map(|node| {
            let handover = between(&self.keyring, &id(recipient), &id(node));
            Some((node, (incarnation(node)?, handover, self.nodes[node].is_down)))
        });
        View { own: incarnation(recipient), roster: self.keyring.roster, members: members.collect() }
    }

    /// Returns whether packets from `from` arrive at `to`.
    fn arrives(&self, from: usize, to: usize) -> bool {
        let sent = self.nodes[from].policies.get(&to);
        sent.is_some_and(|(own, peer)| self.nodes[to].associations.contains(&(*peer, from, *own)))
    }

    fn arriving(&self) -> BTreeSet<(usize, usize)> {
        let pairs = (0..self.nodes.len()).flat_map(|from| (0..self.nodes.len()).map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to && self.arrives(*from, *to)).collect()
    }

    /// Delivers all messages until they cause no further changes.
    fn settle(&mut self) {
        for _ in 0..12 {
            while !self.reports.is_empty() {
                self.apply(Step::Deliver(0));
            }
            for node in 0..self.nodes.len() {
                self.apply(Step::Send(node));
                while !self.nodes[node].in_flight.is_empty() {
                    self.apply(Step::Receive(node));
                }
                self.apply(Step::Reconcile(node));
                self.apply(Step::Report(node));
            }
        }
    }

    fn assert_settled(&self) {
        for (number, node) in self.nodes.iter().enumerate() {
            let peers = || self.nodes.iter().enumerate().filter(|(other, _)| *other != number);
            let wanted: BTreeSet<Association> =
                peers().map(|(other, peer)| (node.incarnation, other, peer.incarnation)).collect();
            assert_eq!(node.associations, wanted, "node {number}: {:?}", self.keyring.members);
            for (other, _) in peers() {
                assert_eq!(between(&self.keyring, &id(number), &id(other)), Handover::Done);
                assert!(self.arrives(number, other));
            }
        }
    }
}

impl Node {
    /// Returns false if the node needs another incarnation, because it would use the same keys again.
    fn reconcile(&mut self) -> bool {
        let Some(view) = self.view.clone() else { return true };
        let is_member = view.own == Some(self.incarnation);
        let handover = |peer: &usize| if is_member { view.members[peer].1 } else { Handover::Receive };
        let wanted: BTreeSet<Association> = view
            .members
            .iter()
            .map(|(peer, (incarnation, ..))| (self.incarnation, *peer, *incarnation))
            .collect();
        let missing: Vec<_> = wanted.difference(&self.associations).copied().collect();
        if missing.iter().any(|association| self.used.contains(association)) {
            return false;
        }
        self.used.extend(missing.iter());
        self.associations.extend(missing);
        self.policies.retain(|peer, _| view.members.contains_key(peer));
        for (own, peer, incarnation) in &wanted {
            let keeps = self.policies.get(peer).is_some_and(|(own, incarnation)| {
                let old = (*own, *peer, *incarnation);
                handover(peer) == Handover::Receive
                    && !wanted.contains(&old)
                    && self.associations.contains(&old)
            });
            if !keeps {
                self.policies.insert(*peer, (*own, *incarnation));
            }
        }
        self.associations.retain(|association| {
            let peer = &association.1;
            let stays = view.members.contains_key(peer) && handover(peer) != Handover::Done;
            wanted.contains(association) || stays
        });
        self.receives = view.roster;
        let waits = view.members.iter().filter(|(_, (_, handover, _))| *handover == Handover::Receive);
        if is_member && waits.clone().all(|(_, (.., down))| *down) {
            self.sends = view.roster;
            self.passed_over = waits.map(|(peer, _)| id(*peer)).collect();
        }
        true
    }

    fn report(&self) -> Option<Report> {
        Some(Report {
            incarnation: bytes(self.incarnation),
            instead_of: Some(self.view.as_ref()?.own.map(bytes)),
            epoch: 1,
            receives: self.receives,
            sends: self.sends,
            passed_over: self.passed_over.clone(),
        })
    }
}

fn step(nodes: usize) -> impl Strategy<Value = Step> {
    let node = move || 0..nodes;
    prop_oneof![
        2 => node().prop_map(Step::Restart),
        1 => node().prop_map(Step::Reboot),
        1 => node().prop_map(Step::Leave),
        1 => node().prop_map(Step::Forget),
        2 => node().prop_map(Step::Return),
        2 => (node(), any::<bool>()).prop_map(|(node, down)| Step::Down(node, down)),
        6 => node().prop_map(Step::Send),
        6 => node().prop_map(Step::Receive),
        6 => node().prop_map(Step::Reconcile),
        6 => node().prop_map(Step::Report),
        6 => any::<usize>().prop_map(Step::Deliver),
        20 => node().prop_map(Step::Round),
        1 => Just(Step::DropOldKey),
    ]
}

fn history() -> impl Strategy<Value = (usize, Vec<Step>)> {
    (2..5usize).prop_flat_map(|nodes| (Just(nodes), prop::collection::vec(step(nodes), 1..150)))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    /// In any order of messages, packets between two nodes continue to arrive, unless a kernel has lost its
    /// associations or a node has left. In the end no association of an earlier incarnation is left.
    #[test]
    fn nothing_is_sent_that_cannot_be_received((count, steps) in history()) {
        let mut model = Model::new(count);
        model.assert_settled();
        for step in steps {
            let before = model.arriving();
            model.apply(step);
            let after = model.arriving();
            let lost = before.difference(&after);
            let lost: Vec<_> = match step {
                Step::Reboot(node) | Step::Leave(node) => {
                    lost.filter(|(from, to)| *from != node && *to != node).collect()
                }
                _ => lost.collect(),
            };
            prop_assert!(lost.is_empty(), "{lost:?} by {step:?}: {:?}\n{:#?}", model.keyring.members, model.nodes);
        }
        for node in 0..count {
            model.apply(Step::Return(node));
            model.apply(Step::Down(node, false));
        }
        model.settle();
        model.assert_settled();
    }
}
