use std::net::Ipv4Addr;

use proptest::prelude::*;
use proto::capabilities::{self, Capabilities, Capability};
use proto::model::{INGRESS_LABEL, LOCAL_ADDR_LABEL, MTU_LABEL, ROUTES_LABEL, VTEP_LABEL};
use raft_store::Actor;

use super::*;
use crate::fixtures::{cluster, manager, network, node, node_id, put, service, store, task};

fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(169, 254, 64, number)
}

fn label(node: &mut Node, key: &str, value: &str) {
    node.description.as_mut().unwrap().engine.labels.insert(key.into(), value.into());
}

fn report(node: &mut Node) -> &mut WireguardReport {
    &mut Arc::make_mut(node.wireguard.as_mut().unwrap()).report
}

/// Nodes 1 and 2 are managers. `nat` numbers the router that the node is behind.
fn member(number: u8, nat: Option<u8>) -> Node {
    let mut node = if number <= 2 { manager(number, "192.0.2.1:2377") } else { node(number) };
    let mut local = node.data_path_addr();
    if let Some(nat) = nat {
        (node.status.addr, local) = (format!("198.51.100.{nat}"), Some([192, 168, nat, number].into()));
        label(&mut node, ROUTES_LABEL, &format!("192.168.{nat}.0/24"));
    }
    let report = WireguardReport { public_key: Some([number; 32]), local, ..Default::default() };
    Node { wireguard: Some(Arc::new(WireguardNode { address: address(number), report })), ..node }
}

/// Each node has a task on the network that comes with it.
async fn swarm(members: impl IntoIterator<Item = (Node, u8)>) -> Store {
    let (store, mut cluster) = (store().await, cluster());
    cluster.spec.underlay = Some(proto::model::Underlay::Wireguard);
    put(&store, [cluster]).await;
    put(&store, (1..=3).map(network)).await;
    put(&store, (1..=3).map(|number| service(number, &[number]))).await;
    for (number, (node, network)) in (1..).zip(members) {
        put(&store, [node]).await;
        put(&store, [task(number, &service(network, &[network]), number, &[network])]).await;
    }
    store
}

fn peer(store: &Store, own: u8, other: u8) -> Option<proto::underlay::Peer> {
    peers::of(&store.view(), &node_id(own))
        .peers
        .into_iter()
        .find(|peer| peer.address == address(other).to_bits())
}

/// For each node: its NAT, its network, and the managers that it reaches.
fn check_pairs(nodes: &[(Option<u8>, u8, Vec<u8>)]) {
    let members = (1..).zip(nodes).map(|(number, (nat, network, reached))| {
        let mut node = member(number, *nat);
        report(&mut node).relays =
            reached.iter().copied().filter(|other| *other != number).map(address).collect();
        (node, *network)
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let store = runtime.block_on(swarm(members));
    for (one, (own_nat, own_network, _)) in (1..).zip(nodes) {
        for (other, (nat, network, _)) in (1..one).zip(nodes) {
            let relay = peer(&store, one, other).map(|peer| peer.relay);
            assert_eq!(relay, peer(&store, other, one).map(|peer| peer.relay));
            let is_for_relaying = other <= 2 && own_nat.is_some() || one <= 2 && nat.is_some();
            assert_eq!(relay.is_some(), own_network == network || is_for_relaying);
            if let Some([.., relay]) = relay.flatten().map(u32::to_be_bytes) {
                assert!(peer(&store, relay, one).is_some() && peer(&store, relay, other).is_some());
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn peers_are_mutual_needed_and_agree_on_their_relay(
        nodes in prop::collection::vec((prop::option::of(1..3_u8), 1..4_u8, prop::collection::vec(1..3_u8, 0..3)), 2..7),
    ) {
        check_pairs(&nodes);
    }
}

#[tokio::test]
async fn neighbours_get_the_own_address_and_others_the_observed_one() {
    let mut nodes =
        [member(1, None), member(2, None), member(3, Some(1)), member(4, Some(1)), member(5, Some(2))];
    let observed = [(4, "198.51.100.1:40000"), (5, "203.0.113.9:40001")];
    report(&mut nodes[0]).observed =
        observed.map(|(peer, endpoint)| (address(peer), endpoint.parse().unwrap())).into();
    label(&mut nodes[4], MTU_LABEL, "1460");
    let store = swarm(nodes.map(|node| (node, 1))).await;
    assert_eq!(peer(&store, 3, 4).unwrap().endpoints, ["192.168.1.4:2377"]);
    assert_eq!(peer(&store, 5, 4).unwrap().endpoints, ["198.51.100.1:40000"]);
    assert_eq!(peer(&store, 4, 5).unwrap().endpoints, ["198.51.100.2:2377"], "the observation is outdated");
    assert_eq!(peers::of(&store.view(), &node_id(1)).mtu, 1380);
}

#[tokio::test]
async fn a_node_gets_neither_the_key_nor_the_address_of_another() {
    let store = swarm([(member(1, None), 1), (member(2, None), 1)]).await;
    let stolen = with_report(&store.view(), &node_id(2), report(&mut member(1, None)));
    assert!(stolen.unwrap_err().to_string().contains("same WireGuard key"));
    let twin = store.update(&Actor::System, |tx| {
        tx.create(Node { wireguard: member(1, None).wireguard, ..node(3) });
        Ok::<_, ()>(())
    });
    assert!(twin.await.is_err());
}

#[tokio::test]
async fn a_node_without_wireguard_is_told_what_it_lacks() {
    let (store, mut node) = (swarm([]).await, node(3));
    let without_module = Capabilities::OWN.iter().filter(|it| *it != Capability::Wireguard).collect();
    for (has, reason) in
        [(without_module, "its kernel lacks WireGuard"), (Capabilities::VERSION_0_2, "install this version")]
    {
        label(&mut node, capabilities::LABEL, &has.to_string());
        assert!(admission::admit(&store.view(), &node).unwrap_err().to_string().contains(reason));
    }
}

#[test]
fn a_worker_behind_nat_gets_no_routes_until_its_operator_says_that_clients_reach_it() {
    assert!(!member(3, None).stays_out_of_routes());
    assert!(!member(1, Some(7)).stays_out_of_routes(), "a manager has all keys anyway");

    let mut at_home = member(3, Some(7));
    assert!(at_home.stays_out_of_routes());
    report(&mut at_home).local = None;
    label(&mut at_home, LOCAL_ADDR_LABEL, "192.168.7.3");
    assert!(at_home.stays_out_of_routes(), "even before its first report");

    let mut in_a_cloud = at_home.clone();
    label(&mut in_a_cloud, VTEP_LABEL, "198.51.100.7");
    at_home.spec.annotations.labels.insert(INGRESS_LABEL.into(), "true".into());
    assert!(!in_a_cloud.stays_out_of_routes() && !at_home.stays_out_of_routes());
}

#[test]
fn plain_packets_may_come_from_either_side_of_a_nat() {
    let mut plain = node(3);
    label(&mut plain, LOCAL_ADDR_LABEL, "192.0.2.3");
    assert_eq!(plain.tunnel_sources(), [""; 0]);

    label(&mut plain, LOCAL_ADDR_LABEL, "10.0.0.3");
    assert_eq!(plain.tunnel_sources(), ["10.0.0.3"]);
    label(&mut plain, VTEP_LABEL, "10.0.0.3");
    assert_eq!(plain.tunnel_sources(), ["192.0.2.3"]);

    assert_eq!(member(3, Some(7)).tunnel_sources(), [""; 0], "WireGuard has its own addresses");
}
