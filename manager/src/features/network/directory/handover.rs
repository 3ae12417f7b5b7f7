//! Decides for each pair of nodes on which security association they send, while a node that has restarted (another
//! *incarnation*) replaces its earlier one.
//!
//! Reports of nodes change the keyring, and the state of each pair is derived from it. No clock is involved: each step
//! follows from the reports of both nodes. So the other nodes wait for a slow node, and a node that was down continues
//! where it was.
//!
//! The `roster` of a keyring counts such changes. The last change of a pair is the later `since` of both nodes. Peers
//! send to a node on the new association once it `receives` up to that change, and receive from it on the old one until
//! it `sends` up to it.
//!
//! Invariant: whenever a node sends on an association, the kernel of the other one has it, if it had the one before. A
//! key that was dropped delays nothing: earlier changes count as handed over.

use std::collections::BTreeSet;

use proto::model::{INCARNATION_BYTES, Keyring, KeyringMember, NodeId};
use proto::network::Handover;

/// The associations that a node has set up, as it reports them.
#[derive(Clone, Debug)]
pub struct Report {
    pub incarnation: [u8; INCARNATION_BYTES],
    /// The incarnation that this one replaces: `Some(None)` if the node was not a member, `None` if it is not known.
    pub instead_of: Option<Option<[u8; INCARNATION_BYTES]>>,
    pub epoch: u64,
    pub receives: u64,
    pub sends: u64,
    /// Nodes to which `sends` does not apply, since they were down.
    pub passed_over: BTreeSet<NodeId>,
}

/// Applies a report to the keyring. A late report of an earlier incarnation is ignored.
pub fn apply_report(keyring: &mut Keyring, node: &NodeId, report: &Report) {
    // A number that has not been reached yet belongs to another history: the swarm was restored from a backup.
    let counted = |roster: u64| Some(roster).filter(|roster| *roster <= keyring.roster).unwrap_or_default();
    let (receives, sends) = (counted(report.receives), counted(report.sends));
    let confirmed = report.epoch.min(keyring.epoch);
    let mut back = Vec::new();
    let member = match keyring.members.get(node) {
        None => KeyringMember { confirmed, ..new_member(keyring, report) },
        Some(known) if known.incarnation == report.incarnation => {
            let begins_anew = receives > known.receives && was_passed_over(keyring, node, known);
            if sends > known.sends {
                back = nodes_back_up(keyring, known, report, sends);
            }
            KeyringMember {
                confirmed: known.confirmed.max(confirmed),
                since: if begins_anew { keyring.roster + 1 } else { known.since },
                receives: known.receives.max(receives),
                sends: known.sends.max(sends),
                ..*known
            }
        }
        Some(known) if report.instead_of.is_some_and(|it| it != Some(known.incarnation)) => return,
        Some(known) => {
            let held = known.held.max(known.confirmed);
            let new = new_member(keyring, report);
            // If its kernel has only keys that were dropped, there is nothing to hand over.
            let is_handed_over = held >= keyring.forgotten_at();
            let since = if is_handed_over { keyring.roster + 1 } else { new.since };
            KeyringMember {
                confirmed,
                held,
                since,
                receives: if is_handed_over { receives } else { new.receives },
                ..new
            }
        }
    };
    let next = keyring.roster + 1;
    for other in back {
        keyring.members.entry(other).and_modify(|other| other.since = next);
        keyring.roster = next;
    }
    keyring.roster = keyring.roster.max(member.since);
    keyring.members.insert(node.clone(), member);
}

/// Returns a member without an earlier incarnation, which has nothing to hand over yet.
fn new_member(keyring: &Keyring, report: &Report) -> KeyringMember {
    let (receives, sends) = (keyring.roster, keyring.roster);
    KeyringMember { incarnation: report.incarnation, receives, sends, ..KeyringMember::default() }
}

/// Returns whether another node has completed a hand-over without this one, since it was down. The two may still send
/// to each other on an old association. Then all hand-overs of this node start again, so that both wait for each other.
fn was_passed_over(keyring: &Keyring, node: &NodeId, member: &KeyringMember) -> bool {
    let mut others = keyring.members.iter().filter(|(other, _)| *other != node).map(|(_, other)| other);
    others.any(|other| {
        let changed = member.since.max(other.since);
        changed > keyring.settled && member.receives < changed && other.sends >= changed
    })
}

/// Returns the nodes that the report leaves out as down, but that have reported meanwhile. Their hand-overs start
/// again.
fn nodes_back_up(keyring: &Keyring, member: &KeyringMember, report: &Report, sends: u64) -> Vec<NodeId> {
    let is_back = |other: &&NodeId| {
        keyring.members.get(*other).is_some_and(|other| {
            let changed = member.since.max(other.since);
            changed > keyring.settled && sends >= changed && other.receives >= changed
        })
    };
    report.passed_over.iter().filter(is_back).cloned().collect()
}

/// Returns the next step of `recipient` in its hand-over with `peer`.
pub fn between(keyring: &Keyring, recipient: &NodeId, peer: &NodeId) -> Handover {
    let member = |node| keyring.members.get(node).copied().unwrap_or_default();
    let (own, other) = (member(recipient), member(peer));
    let changed = own.since.max(other.since);
    if changed <= keyring.settled {
        Handover::Done
    } else if other.receives < changed {
        Handover::Receive
    } else if other.sends < changed || own.receives < changed {
        Handover::Send
    } else {
        Handover::Done
    }
}

/// Returns whether the hand-overs between all these nodes are complete.
pub fn is_over(keyring: &Keyring, nodes: &BTreeSet<&NodeId>) -> bool {
    let members = || nodes.iter().filter_map(|node| keyring.members.get(*node));
    let changed = members().map(|member| member.since).max().unwrap_or_default();
    changed <= keyring.settled
        || members().all(|member| member.receives >= changed && member.sends >= changed)
}

/// The nodes to which a change of the keyring has to be sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Recipients {
    #[default]
    None,
    These(BTreeSet<NodeId>),
    All,
}

impl Recipients {
    /// Most reports concern few nodes. After the restart of a node, all nodes are sent the change once, and then each
    /// step goes only to that node and the peer in question.
    pub fn of_change(before: &Keyring, after: &Keyring) -> Self {
        let incarnations = |keyring: &Keyring| {
            let members = keyring.members.iter();
            members.map(|(node, member)| (node.clone(), member.incarnation)).collect::<Vec<_>>()
        };
        let shared =
            |keyring: &Keyring| (keyring.epoch, keyring.roster, keyring.settled, incarnations(keyring));
        if shared(before) != shared(after) {
            return Self::All;
        }
        let differs = |recipient, peer| between(before, recipient, peer) != between(after, recipient, peer);
        let mut these = BTreeSet::new();
        for (node, member) in &after.members {
            if before.members.get(node) == Some(member) {
                continue;
            }
            for other in after.members.keys().filter(|other| *other != node) {
                these.extend(differs(other, node).then(|| other.clone()));
                these.extend(differs(node, other).then(|| node.clone()));
            }
        }
        if these.is_empty() { Self::None } else { Self::These(these) }
    }

    pub fn merge(&mut self, other: &Self) {
        match (&mut *self, other) {
            (_, Self::None) | (Self::All, _) => {}
            (Self::These(these), Self::These(more)) => these.extend(more.iter().cloned()),
            _ => *self = other.clone(),
        }
    }

    pub fn has(&self, node: &NodeId) -> bool {
        match self {
            Self::None => false,
            Self::These(these) => these.contains(node),
            Self::All => true,
        }
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
