use proptest::prelude::*;

use super::*;

const RELAY: u8 = 1;

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(169, 254, 64, number)
}

fn peers(numbers: impl IntoIterator<Item = u8>) -> Peers {
    let peer = |number| Peer {
        key: [number; 32],
        endpoints: vec![([192, 0, 2, number], 1).into(), ([198, 51, 100, number], 1).into()],
        relay: (number != RELAY).then_some(address(RELAY)),
        ..Peer::default()
    };
    Peers {
        by_address: numbers.into_iter().map(|number| (address(number), peer(number))).collect(),
        ..Peers::default()
    }
}

/// The planner with a model of the kernel.
#[derive(Default)]
struct Node {
    paths: Paths,
    device: DeviceState,
}

impl Node {
    fn apply(&mut self, peers: &Peers) {
        for (key, change) in self.paths.plan(peers, &self.device) {
            let state = self.device.peers.entry(key).or_default();
            match change {
                PeerChange::Remove => _ = self.device.peers.remove(&key),
                PeerChange::SetEndpoint(endpoint) => state.endpoint = Some(endpoint),
                PeerChange::Allow(address) => self.allow(key, address),
                PeerChange::AllowOnly(all) => {
                    state.allowed.clear();
                    all.into_iter().for_each(|address| self.allow(key, address));
                }
            }
        }
    }

    fn allow(&mut self, key: Key, address: Ipv4Addr) {
        self.device.peers.values_mut().for_each(|state| _ = state.allowed.remove(&address));
        self.device.peers.get_mut(&key).unwrap().allowed.insert(address);
    }

    /// The peers in `reachable` answer, but only at their second endpoint.
    fn round(&mut self, peers: &Peers, reachable: &BTreeSet<u8>) {
        self.paths.next_round();
        self.apply(peers);
        for address in Vec::from_iter(self.paths.take_due_probes()) {
            let peer = &peers.by_address[&address];
            let state = self.device.peers.get_mut(&peer.key).unwrap();
            if reachable.contains(&peer.key[0]) && state.endpoint == Some(peer.endpoints[1]) {
                state.received_bytes += 1;
                self.paths.note_answer(probe_address(address));
            }
        }
        self.apply(peers);
    }
}

fn numbers() -> impl Strategy<Value = BTreeSet<u8>> {
    prop::collection::btree_set(1..7_u8, 0..6)
}

proptest! {
    #[test]
    fn a_peer_is_relayed_exactly_while_it_does_not_answer(
        phases in prop::collection::vec((numbers(), numbers()), 1..5),
    ) {
        let mut node = Node::default();
        for (members, reachable) in phases {
            let peers = peers(members.iter().copied());
            (0..=2 * MAX_ATTEMPT_ROUNDS).for_each(|_| node.round(&peers, &reachable));
            for &number in &members {
                let is_relayed = !reachable.contains(&number) && members.contains(&RELAY);
                let next_hop = if is_relayed { RELAY } else { number };
                prop_assert!(node.device.peers[&[next_hop; 32]].allowed.contains(&address(number)));
            }
            let allowed = node.device.peers.values().flat_map(|state| &state.allowed);
            prop_assert_eq!((node.device.peers.len(), allowed.count()), (members.len(), 2 * members.len()));
            prop_assert_eq!(node.paths.plan(&peers, &node.device), []);
        }
    }
}

#[test]
fn a_new_process_keeps_and_reports_the_paths_that_it_finds() {
    let (mut node, peers) = (Node::default(), peers([RELAY, 2, 3]));
    (0..10).for_each(|_| node.round(&peers, &[RELAY, 2].into()));
    let before = node.paths.status(&peers, &node.device);
    assert_eq!(before.detours, [(address(3), Some(address(RELAY)))].into());
    node.paths = Paths::default();
    node.apply(&peers);
    assert_eq!(node.paths.status(&peers, &node.device), before);
}

#[test]
fn many_peers_take_turns() {
    let (mut node, peers) = (Node::default(), peers(1..=200));
    (0..5).for_each(|_| node.round(&peers, &(1..=200).collect()));
    node.paths.next_round();
    assert_eq!(node.paths.take_due_probes().count(), PROBES_PER_ROUND);
}
