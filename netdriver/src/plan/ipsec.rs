//! Plans the changes to the IPsec associations and policies of one network.
//!
//! Associations are added first, then policies change, then associations are removed. So at each step a policy leads to
//! an existing association, and the node can decrypt what its peers send. The associations and policies of a peer that
//! left the network are removed at once, also while others are being handed over.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::action::Change;
use crate::esp::{EncryptionPeer, Handover};
use crate::kernel::xfrm::{Association, AssociationId, Policy};

/// The associations and policies of one network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ipsec {
    pub associations: BTreeMap<AssociationId, Association>,
    /// By the peer's VTEP.
    pub policies: BTreeMap<IpAddr, Policy>,
}

/// The network's other nodes, by their VTEP.
type Peers = BTreeMap<IpAddr, EncryptionPeer>;

/// Invariant: once the changes are made, planning again with the same peers returns none.
pub fn plan_ipsec(wanted: &Ipsec, found: &Ipsec, peers: &Peers) -> Vec<Change> {
    let mut changes = Vec::new();
    for (id, association) in &wanted.associations {
        match found.associations.get(id) {
            Some(found) if found == association => {}
            Some(_) => {
                changes.push(Change::RemoveAssociation(*id));
                changes.push(Change::AddAssociation(association.clone()));
            }
            None => changes.push(Change::AddAssociation(association.clone())),
        }
    }
    for (peer, policy) in &wanted.policies {
        let found_policy = found.policies.get(peer);
        let stays = found_policy.is_some_and(|found_policy| {
            found_policy == policy || keeps_old_policy(wanted, found, found_policy, policy, peers)
        });
        if !stays {
            changes.push(Change::SetPolicy(policy.clone()));
        }
    }
    let unwanted = found.policies.iter().filter(|(peer, _)| !wanted.policies.contains_key(peer));
    changes.extend(unwanted.map(|(_, policy)| Change::RemovePolicy(policy.clone())));
    let unwanted = found.associations.values().filter(|found| !wanted.associations.contains_key(&found.id));
    let unwanted = unwanted.filter(|found| is_obsolete(wanted, found, peers));
    changes.extend(unwanted.map(|found| Change::RemoveAssociation(found.id)));
    changes
}

/// Returns whether a policy stays that leads to an association of an earlier incarnation: until the peer receives on
/// the new one. A policy for another key generation of the same incarnations is replaced at once, since every node
/// receives on that already.
fn keeps_old_policy(
    wanted: &Ipsec,
    found: &Ipsec,
    found_policy: &Policy,
    policy: &Policy,
    peers: &Peers,
) -> bool {
    let id = AssociationId { destination: found_policy.destination, spi: found_policy.spi };
    let as_wanted = Policy { spi: found_policy.spi, ..policy.clone() };
    peers.get(&policy.destination).is_some_and(|peer| peer.handover == Handover::Receive)
        && *found_policy == as_wanted
        && !wanted.associations.contains_key(&id)
        && found.associations.get(&id).is_some_and(|association| association.material.is_some())
}

/// Returns whether an unwanted association is removed now. It is kept until the handover to another incarnation is
/// done.
fn is_obsolete(wanted: &Ipsec, association: &Association, peers: &Peers) -> bool {
    let ends = [association.source, association.id.destination];
    let peer = ends.iter().filter(|end| wanted.policies.contains_key(*end)).find_map(|end| peers.get(end));
    peer.is_none_or(|peer| peer.handover == Handover::Done)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::driver::ipsec::wanted;
    use crate::esp::{Encryption, Incarnation, Secret};

    const LOCAL: &str = "192.0.2.1";

    fn encryption(keys: &[u8], sending: u8, own: u8, peers: &[(u8, u8)]) -> Encryption {
        let peers = peers.iter().map(|(host, incarnation)| {
            let incarnation = Incarnation([*incarnation; 16]);
            (vtep(*host), EncryptionPeer { incarnation, handover: Handover::Done })
        });
        Encryption {
            keys: keys.iter().map(|n| (u64::from(*n), Secret::new([*n; 32]))).collect(),
            sending: sending.into(),
            incarnation: Incarnation([own; 16]),
            peers: peers.collect(),
        }
    }

    fn vtep(host: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, host])
    }

    fn ipsec(encryption: &Encryption) -> Ipsec {
        let local = LOCAL.parse().unwrap();
        wanted(7, 4789, local, local, encryption)
    }

    fn apply(state: &mut Ipsec, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::AddAssociation(association) => {
                    let earlier = state.associations.insert(association.id, association);
                    assert_eq!(earlier, None, "added twice");
                }
                Change::RemoveAssociation(id) => {
                    state.associations.remove(&id).expect("only what exists is removed");
                    let sent = state.policies.values().any(|policy| {
                        id == AssociationId { destination: policy.destination, spi: policy.spi }
                    });
                    assert!(!sent, "what is sent with is not removed");
                }
                Change::SetPolicy(policy) => {
                    let id = AssociationId { destination: policy.destination, spi: policy.spi };
                    assert!(state.associations.contains_key(&id), "sent with before it exists");
                    state.policies.insert(policy.destination, policy);
                }
                Change::RemovePolicy(policy) => {
                    state.policies.remove(&policy.destination).expect("only what exists is removed");
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn apply_plan(state: &mut Ipsec, encryption: &Encryption) {
        let wanted = ipsec(encryption);
        apply(state, plan_ipsec(&wanted, state, &encryption.peers));
        assert_eq!(plan_ipsec(&wanted, state, &encryption.peers), vec![], "not settled");
    }

    fn in_phase(mut encryption: Encryption, host: u8, handover: Handover) -> Encryption {
        encryption.peers.get_mut(&vtep(host)).unwrap().handover = handover;
        encryption
    }

    #[test]
    fn a_key_rotation_has_three_phases() {
        let mut state = Ipsec::default();
        apply_plan(&mut state, &encryption(&[1], 1, 1, &[(2, 2)]));
        let old = state.policies.clone();
        apply_plan(&mut state, &encryption(&[1, 2], 1, 1, &[(2, 2)]));
        assert_eq!(
            (state.associations.len(), &state.policies),
            (4, &old),
            "receives on both, sends on the old"
        );
        apply_plan(&mut state, &encryption(&[1, 2], 2, 1, &[(2, 2)]));
        assert_ne!(state.policies, old);
        apply_plan(&mut state, &encryption(&[2], 2, 1, &[(2, 2)]));
        assert_eq!(state.associations.len(), 2);
    }

    #[test]
    fn a_new_incarnation_is_received_then_used_to_send_then_replaces_the_old_one() {
        let mut state = Ipsec::default();
        apply_plan(&mut state, &encryption(&[1], 1, 1, &[(2, 2), (3, 3)]));
        let old = state.clone();
        let new = encryption(&[1], 1, 1, &[(2, 9), (3, 3)]);
        apply_plan(&mut state, &in_phase(new.clone(), 2, Handover::Receive));
        assert_eq!((state.associations.len(), &state.policies), (6, &old.policies));
        apply_plan(&mut state, &in_phase(new.clone(), 2, Handover::Send));
        assert_eq!((state.associations.len(), &state.policies), (6, &ipsec(&new).policies));
        apply_plan(&mut state, &new);
        assert_eq!(state, ipsec(&new));
    }

    #[test]
    fn each_peer_has_its_own_handover() {
        let mut state = Ipsec::default();
        apply_plan(&mut state, &encryption(&[1], 1, 1, &[(2, 2), (3, 3)]));
        let old = state.clone();
        // This node has a new incarnation, and only one of its peers is ready for it.
        let new = encryption(&[1], 1, 9, &[(2, 2), (3, 3)]);
        apply_plan(&mut state, &in_phase(new.clone(), 2, Handover::Receive));
        assert_eq!(state.policies[&vtep(2)], old.policies[&vtep(2)]);
        assert_eq!(state.policies[&vtep(3)], ipsec(&new).policies[&vtep(3)]);
        assert_eq!(state.associations.len(), 6, "the old ones with one peer are kept");
        // Without an earlier association, the new one is used at once.
        let more = encryption(&[1], 1, 9, &[(2, 2), (3, 3), (4, 4)]);
        apply_plan(&mut state, &in_phase(more.clone(), 4, Handover::Receive));
        assert_eq!(state, ipsec(&more));
    }

    #[test]
    fn associations_with_a_removed_peer_are_removed_at_once() {
        let mut state = Ipsec::default();
        apply_plan(&mut state, &encryption(&[1], 1, 1, &[(2, 2), (3, 3)]));
        let rest = encryption(&[1], 1, 1, &[(3, 3)]);
        apply_plan(&mut state, &in_phase(rest.clone(), 3, Handover::Receive));
        assert_eq!(state, ipsec(&rest));
    }

    proptest! {
        /// After any sequence of states, the last one is reached.
        #[test]
        fn every_handover_ends_in_the_wanted_state(steps in prop::collection::vec(
            (1u8..4, 0u8..2, 1u8..3, prop::collection::btree_map(2u8..5, (1u8..4, 0u8..3), 0..3)), 1..12,
        )) {
            let mut state = Ipsec::default();
            for (sending, older, own, peers) in steps {
                let members: Vec<_> = peers.iter().map(|(host, (incarnation, _))| (*host, *incarnation)).collect();
                let all = encryption(&[sending - older.min(sending - 1), sending], sending, own, &members);
                let phase = |n: u8| [Handover::Receive, Handover::Send, Handover::Done][usize::from(n)];
                let now = peers.iter().fold(all.clone(), |all, (host, (_, n))| in_phase(all, *host, phase(*n)));
                apply_plan(&mut state, &now);
                let mut ended = state.clone();
                apply_plan(&mut ended, &all);
                prop_assert_eq!(ended, ipsec(&all));
            }
        }
    }
}
