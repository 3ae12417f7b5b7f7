//! This node's membership in encrypted networks: the keys and members that the managers sent, and what this node
//! reports.
//!
//! Pure; randomness comes in. Keys are kept in memory only.
//!
//! A node draws an incarnation each time that it begins to use a network, and each time that the kernel has lost a
//! security association, and reports it. Every association derives its keys from the incarnations of both nodes. A
//! task's network counts as complete once the managers have announced the incarnation to the other nodes. Nodes move
//! from associations of an earlier incarnation to new ones in steps (`Handover`), which the managers derive from the
//! reports of both nodes.
//!
//! Invariant: a report contains only what the kernel has applied for the present incarnation. An epoch is reported only
//! when the kernel has its keys and sends on no association of an earlier incarnation, except to nodes that are down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netdriver::{Encryption, EncryptionPeer, Handover, Incarnation, Secret};
use proto::model::{NetworkId, NodeId};
use proto::network as wire;

/// The keys and the members of an encrypted network, as the managers sent them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KeysAndMembers {
    /// The keys by their generation.
    keys: BTreeMap<u64, Secret>,
    /// The generation of the key that is used to send.
    sending: u64,
    /// Grows with each change of the keys.
    epoch: u64,
    /// Grows with each new incarnation of a member.
    roster: u64,
    members: BTreeMap<NodeId, Member>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Member {
    vtep: IpAddr,
    incarnation: Incarnation,
    handover: Handover,
    is_down: bool,
}

impl KeysAndMembers {
    /// A member that cannot be read is skipped and logged, so that it does not cost the node all others.
    pub fn from_wire(network: &NetworkId, wire: wire::Encryption) -> Result<Self, String> {
        let keys = wire.keys.into_iter().map(|key| {
            let secret = key.secret.as_slice().try_into();
            secret.map(|bytes| (key.generation, Secret::new(bytes)))
        });
        let keys: BTreeMap<u64, Secret> =
            keys.collect::<Result<_, _>>().map_err(|_| "a key does not have 32 bytes".to_owned())?;
        if !keys.contains_key(&wire.sending) {
            return Err(format!(
                "the key of generation {}, with which the node should send, is missing",
                wire.sending
            ));
        }
        let mut members = BTreeMap::new();
        for wire in wire.members {
            match Member::from_wire(&wire) {
                Some(member) => _ = members.insert(wire.node_id.into(), member),
                None => {
                    let node = wire.node_id;
                    tracing::warn!(%network, node, "skipped an invalid member of an encrypted network");
                }
            }
        }
        Ok(Self { keys, sending: wire.sending, epoch: wire.epoch, roster: wire.roster, members })
    }

    fn members_except(&self, own: &NodeId) -> impl Iterator<Item = (&NodeId, &Member)> + Clone {
        self.members.iter().filter(move |(node, _)| *node != own)
    }

    fn incarnation_of(&self, node: &NodeId) -> Option<Incarnation> {
        self.members.get(node).map(|member| member.incarnation)
    }
}

impl Member {
    fn from_wire(wire: &wire::Member) -> Option<Self> {
        let incarnation = wire.incarnation.as_slice().try_into().ok()?;
        let handover = match wire.handover() {
            wire::Handover::Receive => Handover::Receive,
            wire::Handover::Send => Handover::Send,
            wire::Handover::Done => Handover::Done,
        };
        Some(Self {
            vtep: wire.vtep.parse().ok()?,
            incarnation: Incarnation(incarnation),
            handover,
            is_down: wire.down,
        })
    }
}

/// This node's report to the managers about one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeysReport {
    pub incarnation: [u8; 16],
    /// The incarnation that the managers had of this node; none if it was not a member.
    pub instead_of: Option<[u8; 16]>,
    /// The last epoch whose keys the kernel has, or 0.
    pub epoch: u64,
    /// The last roster in which the kernel receives from every member.
    pub receives: u64,
    /// The last roster in which the kernel sends to no earlier incarnation of a member, except of `passed_over`.
    pub sends: u64,
    /// The members that were down.
    pub passed_over: BTreeSet<NodeId>,
    /// Changes when an equal report has to be sent again.
    pub attempt: u64,
}

/// The keys that the kernel has once it is configured by the present state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppliedKeys {
    incarnation: Incarnation,
    roster: u64,
    /// The epoch, and the members that were down. None if the kernel still sends to a member that is up on an earlier
    /// association.
    epoch: Option<(u64, BTreeSet<NodeId>)>,
}

/// This node's membership in one encrypted network that it uses.
#[derive(Debug)]
struct Membership {
    incarnation: Incarnation,
    /// The incarnation that the managers have of this node, if any; none before they have sent the network.
    announced: Option<Option<Incarnation>>,
    epoch: u64,
    receives: u64,
    sends: u64,
    passed_over: BTreeSet<NodeId>,
    attempt: u64,
}

impl Membership {
    fn new(incarnation: Incarnation) -> Self {
        let passed_over = BTreeSet::new();
        Self { incarnation, announced: None, epoch: 0, receives: 0, sends: 0, passed_over, attempt: 0 }
    }

    /// None as long as it is unknown which incarnation the report replaces.
    fn report(&self) -> Option<KeysReport> {
        Some(KeysReport {
            incarnation: self.incarnation.0,
            instead_of: self.announced?.map(|incarnation| incarnation.0),
            epoch: self.epoch,
            receives: self.receives,
            sends: self.sends,
            passed_over: self.passed_over.clone(),
            attempt: self.attempt,
        })
    }
}

/// This node's memberships in all encrypted networks that it uses.
#[derive(Debug)]
pub(super) struct Memberships {
    /// The id of this node.
    own: NodeId,
    networks: BTreeMap<NetworkId, Membership>,
}

impl Memberships {
    pub fn new(own: NodeId) -> Self {
        Self { own, networks: BTreeMap::new() }
    }

    /// This node begins to use the network. Does nothing if it does so already.
    pub fn join(&mut self, network: &NetworkId, incarnation: Incarnation) {
        self.networks.entry(network.clone()).or_insert_with(|| Membership::new(incarnation));
    }

    pub fn leave(&mut self, network: &NetworkId) {
        self.networks.remove(network);
    }

    /// Replaces the incarnation, since the kernel has lost associations and their keys must not be used again.
    pub fn rejoin(&mut self, network: &NetworkId, incarnation: Incarnation) {
        if let Some(membership) = self.networks.get_mut(network) {
            tracing::warn!(%network, "the kernel has lost security associations: this node joins the encrypted network again");
            let (announced, attempt) = (membership.announced, membership.attempt);
            *membership = Membership { announced, attempt, ..Membership::new(incarnation) };
        }
    }

    /// Notes what the managers have sent about this node.
    pub fn receive(&mut self, network: &NetworkId, received: &KeysAndMembers) {
        let Some(membership) = self.networks.get_mut(network) else { return };
        membership.announced = Some(received.incarnation_of(&self.own));
        if membership.announced != Some(Some(membership.incarnation)) {
            membership.attempt += 1;
        }
    }

    /// The encryption that the kernel should apply; none unless this node uses the network.
    pub fn desired(&self, network: &NetworkId, received: &KeysAndMembers) -> Option<Encryption> {
        let membership = self.networks.get(network)?;
        let is_announced = self.is_announced(network, received);
        let members = received.members_except(&self.own).map(|(_, member)| member);
        let mut members: Vec<&Member> = members.collect();
        // If two nodes have the same address, the later entry wins: the one of the node that is up.
        members.sort_by_key(|member| !member.is_down);
        let peers = members.into_iter().map(|member| {
            // The other nodes cannot receive from the new incarnation before the managers have announced it.
            let handover = if is_announced { member.handover } else { Handover::Receive };
            (member.vtep, EncryptionPeer { incarnation: member.incarnation, handover })
        });
        Some(Encryption {
            keys: received.keys.clone(),
            sending: received.sending,
            incarnation: membership.incarnation,
            peers: peers.collect(),
        })
    }

    /// Returns whether the managers announce this node's present incarnation to the other nodes.
    pub fn is_announced(&self, network: &NetworkId, received: &KeysAndMembers) -> bool {
        let membership = self.networks.get(network);
        membership
            .is_some_and(|membership| received.incarnation_of(&self.own) == Some(membership.incarnation))
    }

    /// The keys that the kernel has once it has applied [`desired`](Self::desired).
    pub fn after_applying(&self, network: &NetworkId, received: &KeysAndMembers) -> Option<AppliedKeys> {
        let membership = self.networks.get(network)?;
        let others = received.members_except(&self.own);
        let not_switched = others.filter(|(_, member)| member.handover == Handover::Receive);
        let has_switched =
            self.is_announced(network, received) && not_switched.clone().all(|(_, member)| member.is_down);
        let passed_over = || not_switched.map(|(node, _)| node.clone()).collect();
        Some(AppliedKeys {
            incarnation: membership.incarnation,
            roster: received.roster,
            epoch: has_switched.then(|| (received.epoch, passed_over())),
        })
    }

    /// The kernel has `applied`. Ignored if that was for an earlier incarnation.
    pub fn mark_applied(&mut self, network: &NetworkId, applied: AppliedKeys) {
        let membership = self.networks.get_mut(network);
        let membership = membership.filter(|membership| membership.incarnation == applied.incarnation);
        let Some(membership) = membership else { return };
        membership.receives = applied.roster;
        if let Some((epoch, passed_over)) = applied.epoch {
            (membership.epoch, membership.sends) = (epoch, applied.roster);
            membership.passed_over = passed_over;
        }
    }

    pub fn reports(&self) -> BTreeMap<NetworkId, KeysReport> {
        let memberships = self.networks.iter();
        memberships
            .filter_map(|(network, membership)| Some((network.clone(), membership.report()?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members are given by number, incarnation and handover. The first one is this node.
    fn received(epoch: u64, roster: u64, members: &[(u8, u8, wire::Handover)]) -> KeysAndMembers {
        let members = members.iter().map(|(node, incarnation, handover)| wire::Member {
            node_id: format!("n{node}"),
            vtep: format!("192.0.2.{node}"),
            incarnation: vec![*incarnation; 16],
            handover: (*handover).into(),
            down: *node == DOWN,
        });
        let members = members.collect();
        let key = wire::NetworkKey { generation: 1, secret: vec![7; 32] };
        let wire = wire::Encryption { keys: vec![key], sending: 1, epoch, members, roster };
        KeysAndMembers::from_wire(&net(), wire).unwrap()
    }

    const DOWN: u8 = 9;
    const SELF: (u8, u8, wire::Handover) = (1, 1, wire::Handover::Done);

    fn net() -> NetworkId {
        "net".into()
    }

    fn incarnation(n: u8) -> Incarnation {
        Incarnation([n; 16])
    }

    fn joined() -> Memberships {
        let mut memberships = Memberships::new("n1".into());
        memberships.join(&net(), incarnation(1));
        memberships
    }

    /// Receives and applies the keys, and returns the epoch, `receives` and `sends` of the report that follows.
    fn apply(memberships: &mut Memberships, received: &KeysAndMembers) -> (u64, u64, u64) {
        memberships.receive(&net(), received);
        let applied = memberships.after_applying(&net(), received).unwrap();
        memberships.mark_applied(&net(), applied);
        let report = memberships.reports()[&net()].clone();
        (report.epoch, report.receives, report.sends)
    }

    fn handover(memberships: &Memberships, received: &KeysAndMembers, node: u8) -> Handover {
        memberships.desired(&net(), received).unwrap().peers[&IpAddr::from([192, 0, 2, node])].handover
    }

    #[test]
    fn invalid_keys_are_refused_and_invalid_members_are_skipped() {
        let read = |wire| KeysAndMembers::from_wire(&net(), wire);
        let short = wire::NetworkKey { generation: 1, secret: vec![7; 31] };
        assert!(read(wire::Encryption { keys: vec![short], sending: 1, ..Default::default() }).is_err());
        assert!(read(wire::Encryption { sending: 1, ..Default::default() }).is_err());
        let key = wire::NetworkKey { generation: 1, secret: vec![7; 32] };
        let member = wire::Member {
            node_id: "n2".into(),
            vtep: "nowhere".into(),
            incarnation: vec![1; 16],
            ..Default::default()
        };
        let wire =
            wire::Encryption { keys: vec![key], sending: 1, members: vec![member], ..Default::default() };
        assert!(read(wire).unwrap().members.is_empty());
    }

    #[test]
    fn a_node_is_a_member_once_the_managers_announce_it() {
        let mut memberships = joined();
        assert!(memberships.reports().is_empty(), "it is not known yet which incarnation is replaced");
        let other = (1, 8, wire::Handover::Done);
        for (received, instead_of, member) in [
            (received(1, 0, &[]), None, false),
            (received(1, 0, &[other]), Some([8; 16]), false),
            (received(1, 1, &[SELF]), Some([1; 16]), true),
        ] {
            let before = memberships.reports().get(&net()).map_or(0, |report| report.attempt);
            memberships.receive(&net(), &received);
            let report = memberships.reports()[&net()].clone();
            assert_eq!(
                (memberships.is_announced(&net(), &received), report.instead_of),
                (member, instead_of)
            );
            assert_eq!(report.attempt != before, !member, "it is reported again until it is announced");
        }
    }

    #[test]
    fn new_associations_are_not_used_to_send_before_this_node_is_announced() {
        let mut memberships = joined();
        let stale = received(1, 3, &[(1, 8, wire::Handover::Done), (2, 2, wire::Handover::Done)]);
        assert_eq!(apply(&mut memberships, &stale), (0, 3, 0));
        assert_eq!(handover(&memberships, &stale, 2), Handover::Receive);
        let present = received(1, 4, &[SELF, (2, 2, wire::Handover::Done)]);
        assert_eq!(handover(&memberships, &present, 2), Handover::Done);
        assert_eq!(apply(&mut memberships, &present), (1, 4, 4));
    }

    #[test]
    fn an_epoch_is_reported_once_this_node_sends_to_all_members_that_are_up() {
        let mut memberships = joined();
        let (receive, send) = (wire::Handover::Receive, wire::Handover::Send);
        assert_eq!(
            apply(&mut memberships, &received(1, 1, &[SELF, (2, 2, receive), (3, 3, send)])),
            (0, 1, 0)
        );
        assert_eq!(
            apply(&mut memberships, &received(1, 2, &[SELF, (2, 2, send), (DOWN, 3, receive)])),
            (1, 2, 2)
        );
        assert_eq!(memberships.reports()[&net()].passed_over, [NodeId::from("n9")].into());
        let later = received(2, 3, &[SELF, (2, 2, receive), (3, 3, receive)]);
        assert_eq!(apply(&mut memberships, &later), (1, 3, 2), "a member has another incarnation");
        assert_eq!([2, 3].map(|node| handover(&memberships, &later, node)), [Handover::Receive; 2]);
    }

    #[test]
    fn if_two_nodes_share_an_address_the_one_that_is_up_is_used() {
        let memberships = joined();
        let mut received =
            received(1, 1, &[SELF, (2, 2, wire::Handover::Done), (DOWN, 3, wire::Handover::Receive)]);
        let vtep = received.members[&NodeId::from("n2")].vtep;
        received.members.get_mut(&NodeId::from("n9")).unwrap().vtep = vtep;
        assert_eq!(memberships.desired(&net(), &received).unwrap().peers[&vtep].incarnation, incarnation(2));
    }

    #[test]
    fn keys_applied_for_an_earlier_incarnation_are_not_confirmed() {
        let mut memberships = joined();
        let received = received(4, 3, &[SELF]);
        assert_eq!(apply(&mut memberships, &received), (4, 3, 3));
        let applied = memberships.after_applying(&net(), &received).unwrap();
        memberships.rejoin(&net(), incarnation(2));
        memberships.mark_applied(&net(), applied);
        let report = memberships.reports()[&net()].clone();
        assert_eq!((report.incarnation, report.instead_of), ([2; 16], Some([1; 16])));
        assert_eq!((report.epoch, report.receives, report.sends), (0, 0, 0));
    }
}
