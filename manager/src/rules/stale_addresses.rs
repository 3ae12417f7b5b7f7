//! Keeps the addresses that a silent node still has in its directories from going to other tasks.
//!
//! Its tasks go on sending to these addresses, so a new holder would get the requests for another service.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use proto::model::{Network, NetworkId, Node, NodeState};
use raft_store::Tables;

/// The node may have missed the end of a task for so long before the managers have noticed its silence.
const UNNOTICED: Duration = Duration::from_secs(60);
/// This limits the size of a node's record. Small subnets come first, since they wrap around soonest.
const MAX_ADDRESSES: usize = 1024;

/// Records the addresses when the node falls silent, and forgets them when it is ready again.
pub(crate) fn follow_state(tables: &Tables, node: &mut Node, now: SystemTime) {
    if node.status.state == NodeState::Ready {
        node.status.stale_addresses.clear();
    } else if node.status.stale_addresses.is_empty() {
        node.status.stale_addresses = known_to(tables, node, now);
    }
}

/// The addresses that the silent nodes on a network know. Some may belong to other networks.
pub(crate) fn on_network<'a>(
    tables: &'a Tables,
    network: &NetworkId,
) -> impl Iterator<Item = IpAddr> + use<'a> {
    let nodes = tables.network_usage().nodes_on(network).filter_map(|id| tables.node(id));
    nodes.flat_map(|node| node.status.stale_addresses.iter().copied())
}

fn known_to(tables: &Tables, node: &Node, now: SystemTime) -> Vec<IpAddr> {
    let live = tables.tasks().by_node(&node.id).filter(|task| !task.status.state.is_terminal());
    let attachments = live.flat_map(|task| &task.attachments).chain(node.all_attachments());
    let ids = BTreeSet::from_iter(attachments.map(|attachment| &attachment.network));

    // Every node is on the ingress network, whose 65,000 addresses hardly wrap around during an outage.
    let networks = ids.into_iter().filter_map(|id| tables.networks().get(id)).filter(|it| !it.spec.ingress);
    let mut networks = Vec::from_iter(networks);
    networks.sort_by_key(|network| host_bits(network));

    let addresses = networks.into_iter().flat_map(|network| recently_held(tables, &network.id, now));
    addresses.take(MAX_ADDRESSES).collect()
}

fn host_bits(network: &Network) -> Option<u8> {
    let subnets = network.state.iter().flat_map(|state| &state.subnets);
    subnets.map(|subnet| subnet.net.max_prefix_len() - subnet.net.prefix_len()).min()
}

fn recently_held<'a>(
    tables: &'a Tables,
    network: &'a NetworkId,
    now: SystemTime,
) -> impl Iterator<Item = IpAddr> {
    let ended = tables
        .tasks()
        .by_network(network)
        .filter(move |task| task.status.state.is_terminal() && task.status.timestamp + UNNOTICED >= now);
    let attachments = ended.flat_map(|task| &task.attachments).filter(move |it| it.network == *network);
    let released = attachments.flat_map(|attachment| &attachment.addresses).map(ipnet::IpNet::addr);

    tables.addresses().on_network(network).map(|(address, _)| *address).chain(released)
}

#[cfg(test)]
mod tests {
    use proto::model::{Family, TaskState};

    use super::*;
    use crate::fixtures::{in_state, network, network_id, node, put, remove, service, store, task, task_id};
    use crate::rules::addresses::AddressAllocator;

    #[tokio::test]
    async fn an_address_that_a_silent_node_knows_is_the_last_to_be_reused() {
        let store = store().await;
        let web = service(1, &[1]);
        put(&store, [network(1)]).await;
        put(&store, [node(1), node(2)]).await;
        put(&store, [web.clone()]).await;
        put(&store, [task(1, &web, 1, &[1]), task(2, &web, 2, &[1]), task(3, &web, 2, &[1])]).await;

        // One task ends just before the managers notice the silence, and one afterwards.
        put(&store, [in_state(task(2, &web, 2, &[1]), TaskState::Shutdown)]).await;
        let mut silent = node(1);
        silent.status.state = NodeState::Down;
        follow_state(&store.view(), &mut silent, SystemTime::UNIX_EPOCH);
        put(&store, [silent.clone()]).await;
        remove(&store, task_id(2)).await;
        remove(&store, task_id(3)).await;

        let last_two = || {
            let view = store.view();
            let id = network_id(1);
            let mut allocator = AddressAllocator::new(&view, &id, "net1", network(1).state.unwrap());
            let all = Vec::from_iter(std::iter::from_fn(|| allocator.take_any(Family::V4, "a task").ok()));
            BTreeSet::from_iter(all.iter().rev().take(2).map(|net| net.addr().to_string()))
        };
        assert_eq!(Vec::from_iter(last_two()), ["10.0.1.4", "10.0.1.5"]);

        silent.status.state = NodeState::Ready;
        follow_state(&store.view(), &mut silent, SystemTime::UNIX_EPOCH);
        assert!(silent.status.stale_addresses.is_empty());
    }
}
