//! The changes that a report makes to a keyring, and the nodes to which they are sent.

use proto::model::{Keyring, KeyringId, KeyringMember, NetworkKey, NodeId, Sensitive};
use proto::network::Handover::{self, Done, Receive, Send};

use super::*;

pub fn id(number: usize) -> NodeId {
    format!("node{number}").as_str().into()
}

pub fn keyring() -> Keyring {
    Keyring {
        id: KeyringId::from("network1"),
        meta: Default::default(),
        keys: vec![NetworkKey { generation: 1, secret: Sensitive::new(vec![1; 32]) }],
        sending: 1,
        epoch: 1,
        since: std::time::SystemTime::UNIX_EPOCH,
        wanted: 0,
        members: Default::default(),
        roster: 0,
        settled: 0,
    }
}

fn report(incarnation: u8, instead_of: Option<u8>, receives: u64, sends: u64) -> Report {
    let instead_of = Some(instead_of.map(|byte| [byte; 16]));
    Report {
        incarnation: [incarnation; 16],
        instead_of,
        epoch: 1,
        receives,
        sends,
        passed_over: BTreeSet::new(),
    }
}

/// Three members that have not changed yet.
fn three() -> Keyring {
    let mut keyring = keyring();
    (1..4).for_each(|node| apply_report(&mut keyring, &id(node.into()), &report(node, None, 0, 0)));
    assert_eq!(keyring.roster, 0, "a member that is new changes nothing");
    keyring
}

fn member(keyring: &Keyring, node: usize) -> KeyringMember {
    keyring.members[&id(node)]
}

/// The next step of the first node in its hand-over with the second one, and the other way round.
fn pair(keyring: &Keyring, one: usize, two: usize) -> [Handover; 2] {
    [between(keyring, &id(one), &id(two)), between(keyring, &id(two), &id(one))]
}

#[test]
fn a_hand_over_advances_with_the_reports_of_the_peer() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    assert_eq!((keyring.roster, pair(&keyring, 1, 2), pair(&keyring, 2, 3)), (1, [Receive; 2], [Done; 2]));
    // The others send to the restarted node on the new association as soon as it receives, independently of each other.
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 1, 0));
    assert_eq!((pair(&keyring, 1, 2), pair(&keyring, 1, 3)), ([Receive, Send], [Receive, Send]));
    apply_report(&mut keyring, &id(2), &report(2, Some(2), 1, 1));
    assert_eq!((pair(&keyring, 1, 2), pair(&keyring, 1, 3)), ([Done, Send], [Receive, Send]));
    apply_report(&mut keyring, &id(3), &report(3, Some(3), 1, 1));
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 1, 1));
    assert_eq!((pair(&keyring, 1, 2), pair(&keyring, 1, 3)), ([Done; 2], [Done; 2]));
}

#[test]
fn a_second_restart_starts_the_hand_over_again() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    apply_report(&mut keyring, &id(2), &report(2, Some(2), 1, 0));
    apply_report(&mut keyring, &id(1), &report(21, Some(11), 1, 0));
    assert_eq!((keyring.roster, pair(&keyring, 1, 2)), (2, [Receive; 2]));
    apply_report(&mut keyring, &id(2), &report(2, Some(2), 2, 0));
    assert_eq!(pair(&keyring, 1, 2), [Send, Receive]);
}

#[test]
fn late_reports_are_ignored() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    let present = keyring.clone();
    apply_report(&mut keyring, &id(1), &report(1, Some(1), 1, 1));
    apply_report(&mut keyring, &id(1), &report(1, None, 1, 1));
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 9, 9));
    assert_eq!(keyring, present, "reports of an earlier incarnation, and of a future roster");
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 1, 1));
    let present = keyring.clone();
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 0, 0));
    assert_eq!(keyring, present, "an earlier report of the same incarnation");
    // A node that does not name the incarnation that it replaces may replace any.
    apply_report(&mut keyring, &id(1), &Report { instead_of: None, ..report(31, None, 0, 0) });
    assert_eq!(keyring.roster, 2);
}

#[test]
fn a_member_that_comes_back_is_new() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    keyring.members.remove(&id(2));
    apply_report(&mut keyring, &id(2), &report(22, None, 0, 0));
    let KeyringMember { since, receives, sends, .. } = member(&keyring, 2);
    assert_eq!((keyring.roster, since, receives, sends), (1, 0, 1, 1));
    assert_eq!(pair(&keyring, 2, 3), [Done; 2]);
}

#[test]
fn a_node_that_was_down_starts_its_hand_overs_again_and_delays_no_other() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    // The third is down: the others finish without it.
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 1, 0));
    apply_report(&mut keyring, &id(2), &report(2, Some(2), 1, 1));
    apply_report(&mut keyring, &id(1), &report(11, Some(11), 1, 1));
    assert_eq!((pair(&keyring, 1, 2), pair(&keyring, 1, 3)), ([Done; 2], [Receive, Send]));
    // The result is the same if node 1 reports that it has passed over node 3 after node 3 has reported `receives`.
    let mut late = three();
    apply_report(&mut late, &id(1), &report(11, Some(1), 0, 0));
    apply_report(&mut late, &id(3), &report(3, Some(3), 1, 0));
    apply_report(&mut late, &id(1), &Report { passed_over: [id(3)].into(), ..report(11, Some(11), 1, 1) });
    assert_eq!((late.roster, member(&late, 3).since), (2, 2));
    apply_report(&mut late, &id(1), &Report { passed_over: [id(3)].into(), ..report(11, Some(11), 1, 1) });
    assert_eq!(late.roster, 2, "a repeated report changes nothing");
    // Node 3 was only cut off, and the others still send to it on the old association: it must not remove that yet.
    apply_report(&mut keyring, &id(3), &report(3, Some(3), 1, 0));
    assert_eq!((keyring.roster, member(&keyring, 3).since), (2, 2));
    assert_eq!(pair(&keyring, 1, 3), [Receive; 2]);
    for (node, own) in [(1, 11), (2, 2), (3, 3)] {
        apply_report(&mut keyring, &id(node), &report(own, Some(own), 2, 0));
    }
    assert_eq!(
        (keyring.roster, pair(&keyring, 1, 3)),
        (2, [Send; 2]),
        "the hand-over starts again only once"
    );
}

#[test]
fn changes_from_before_a_key_was_removed_count_as_handed_over() {
    let mut keyring = three();
    apply_report(&mut keyring, &id(1), &report(11, Some(1), 0, 0));
    let all: Vec<NodeId> = (1..4).map(id).collect();
    assert!(!is_over(&keyring, &all.iter().collect()));
    assert!(is_over(&keyring, &all[1..].iter().collect()), "the others do not wait for the first one");
    keyring.settled = keyring.roster;
    assert_eq!(pair(&keyring, 1, 2), [Done; 2]);
    assert!(is_over(&keyring, &all.iter().collect()));
}

#[test]
fn a_node_that_may_have_only_a_removed_key_hands_nothing_over() {
    let mut keyring = three();
    keyring.epoch = 4;
    let confirming = |epoch, incarnation, before| Report { epoch, ..report(incarnation, Some(before), 0, 0) };
    apply_report(&mut keyring, &id(1), &confirming(4, 1, 1));
    apply_report(&mut keyring, &id(1), &confirming(0, 11, 1));
    apply_report(&mut keyring, &id(1), &confirming(0, 21, 11));
    assert_eq!((keyring.roster, member(&keyring, 1).since), (2, 2), "it had confirmed before");
    apply_report(&mut keyring, &id(2), &confirming(0, 12, 2));
    assert_eq!((keyring.roster, member(&keyring, 2).since), (2, 0));
    assert_eq!(pair(&keyring, 2, 3), [Done; 2]);
}

#[test]
fn a_step_is_sent_only_to_the_nodes_that_it_affects() {
    let mut keyring = three();
    let mut recipients = |node: usize, report: &Report| {
        let before = keyring.clone();
        apply_report(&mut keyring, &id(node), report);
        Recipients::of_change(&before, &keyring)
    };
    let these = |nodes: &[usize]| Recipients::These(nodes.iter().copied().map(id).collect());
    assert_eq!(recipients(1, &report(11, Some(1), 0, 0)), Recipients::All);
    assert_eq!(recipients(2, &report(2, Some(2), 1, 0)), these(&[1]));
    assert_eq!(recipients(2, &report(2, Some(2), 1, 0)), Recipients::None);
    assert_eq!(recipients(1, &report(11, Some(11), 1, 0)), these(&[2, 3]));
    assert_eq!(recipients(2, &report(2, Some(2), 1, 1)), these(&[1]));
    assert_eq!(recipients(3, &report(3, Some(3), 1, 1)), these(&[1]));
    assert_eq!(recipients(1, &report(11, Some(11), 1, 1)), these(&[2, 3]));
}
