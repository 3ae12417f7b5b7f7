//! Collects which updates nodes have confirmed, and decides when a task may stop: once no node sends it new
//! connections.
//!
//! Every manager keeps the confirmations in memory. A node confirms to its own manager, which relays that to the others
//! (`confirmation_relay`). They are not written to the store: a lost confirmation only delays a stopping task by some
//! seconds.
//!
//! Invariant: a stopping task waits at most [`DRAIN_TIMEOUT`] for confirmations. Its node decides how long it then
//! waits for the open requests of proxies.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use proto::capabilities::Capability;
use proto::model::{HostName, NetworkId, NodeId, NodeState, TaskId};
use raft_store::{Store, Tables};
use tokio::sync::watch;

use super::entry::is_ending;

/// Most nodes confirm within some tens of milliseconds. A node that is cut off is declared down only after three missed
/// heartbeats, and a task should not wait that long.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which nodes that went down or lost their last task are left out.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The confirmations of removed nodes are dropped when there are more than this.
const MAX_REMOVED_NODES: usize = 64;

/// The index of the last update that a node has applied, by node and network.
pub type Confirmed = BTreeMap<(NodeId, NetworkId), u64>;

/// The tasks to which the proxy of each node still has open requests, although it sends them no new ones.
pub type Busy = BTreeMap<NodeId, BTreeSet<TaskId>>;

/// The reports of some nodes.
#[derive(Clone, Default)]
pub struct News {
    pub confirmed: Confirmed,
    pub busy: Busy,
}

impl News {
    pub fn is_empty(&self) -> bool {
        self.confirmed.is_empty() && self.busy.is_empty()
    }

    pub fn extend(&mut self, later: Self) {
        self.confirmed.extend(later.confirmed);
        self.busy.extend(later.busy);
    }
}

pub struct Confirmations {
    busy: Mutex<Busy>,
    confirmed: Mutex<HashMap<NodeId, BTreeMap<NetworkId, u64>>>,
    changed: watch::Sender<()>,
}

impl Default for Confirmations {
    fn default() -> Self {
        Self { busy: Mutex::default(), confirmed: Mutex::default(), changed: watch::Sender::new(()) }
    }
}

impl Confirmations {
    pub fn record(&self, tables: &Tables, news: &News) {
        // The busy tasks come first, because a confirmation lets a task stop that is not among them.
        let mut busy = self.busy.lock();
        busy.extend(news.busy.clone());
        busy.retain(|node, tasks| !tasks.is_empty() && tables.node(node).is_some());
        drop(busy);

        self.add(tables, &news.confirmed);
    }

    /// Returns whether the proxy of a node that is up waits for a response of the task.
    pub fn is_busy(&self, tables: &Tables, task: &TaskId) -> bool {
        self.busy.lock().iter().any(|(node, tasks)| tasks.contains(task) && is_up(tables, node))
    }

    fn add(&self, tables: &Tables, news: &Confirmed) {
        let mut confirmed = self.confirmed.lock();
        for ((node, network), index) in news {
            let known = confirmed.entry(node.clone()).or_default();
            let known = known.entry(network.clone()).or_default();
            *known = (*known).max(*index);
        }
        if confirmed.len() > tables.nodes().len() + MAX_REMOVED_NODES {
            confirmed.retain(|node, _| tables.node(node).is_some());
        }
        for node in news.keys().map(|(node, _)| node).collect::<BTreeSet<_>>() {
            let Some(networks) = confirmed.get_mut(node) else { continue };
            networks.retain(|network, _| tables.networks().get(network).is_some());
        }
        drop(confirmed);
        self.changed.send_replace(());
    }

    /// Returns once no node that is up sends the task new connections.
    pub async fn drained(&self, store: &Store, task: &TaskId) {
        self.until_confirmed(|| possible_senders(&store.view(), task)).await;
    }

    /// Returns once all entry nodes that are up answer the challenge for `host`.
    pub async fn challenge_served(&self, store: &Store, host: &HostName) {
        self.until_confirmed(|| entry_nodes(&store.view(), host)).await;
    }

    async fn until_confirmed(&self, awaited: impl Fn() -> Option<(u64, BTreeSet<(NodeId, NetworkId)>)>) {
        let mut changed = self.changed.subscribe();
        let Some((index, mut outstanding)) = awaited() else { return };
        loop {
            changed.borrow_and_update();
            self.remove_confirmed(index, &mut outstanding);
            if outstanding.is_empty() {
                return;
            }
            let next = tokio::time::timeout(RECHECK_INTERVAL, changed.changed());
            if next.await.is_err() {
                match awaited() {
                    Some((_, still)) => outstanding.retain(|pair| still.contains(pair)),
                    None => return,
                }
            }
        }
    }

    fn remove_confirmed(&self, index: u64, outstanding: &mut BTreeSet<(NodeId, NetworkId)>) {
        let confirmed = self.confirmed.lock();
        let by = |node: &NodeId, network: &NetworkId| confirmed.get(node)?.get(network).copied();
        outstanding.retain(|(node, network)| by(node, network).is_none_or(|known| known < index));
    }
}

/// Returns the nodes that may send the task connections, each with the network, and the index of the update after which
/// they stop. None if the task does not have to wait: it is not about to stop, or its service was removed.
fn possible_senders(tables: &Tables, task: &TaskId) -> Option<(u64, BTreeSet<(NodeId, NetworkId)>)> {
    let task = tables.task(task).filter(|task| is_ending(task) && task.is_placed())?;

    // The routes of a removed service may have just moved to another one.
    let is_on_ingress = task.endpoint.as_ref().is_some_and(|endpoint| endpoint.ingress.is_some());
    let may_be_routed = is_on_ingress && tables.routes().hosts().next().is_some();
    if tables.service(&task.service).is_none() && !may_be_routed {
        return None;
    }

    let mut senders = BTreeSet::new();
    for attachment in &task.attachments {
        let up = tables.network_usage().nodes_on(&attachment.network).filter(|node| is_up(tables, node));
        senders.extend(up.map(|node| (node.clone(), attachment.network.clone())));
    }
    Some((task.meta.version, senders))
}

fn is_up(tables: &Tables, node: &NodeId) -> bool {
    tables
        .node(node)
        .is_some_and(|node| !matches!(node.status.state, NodeState::Down | NodeState::Disconnected))
}

/// Includes the nodes that the allocator has yet to attach, as after the swarm's first route.
fn entry_nodes(tables: &Tables, host: &HostName) -> Option<(u64, BTreeSet<(NodeId, NetworkId)>)> {
    let ingress = &tables.networks().ingress()?.id;
    let nodes = tables.nodes().iter().filter(|node| {
        node.status.state == NodeState::Ready && node.can(Capability::Routes) && !node.stays_out_of_routes()
    });
    Some((
        tables.host_certificates().get(host)?.meta.version,
        nodes.map(|node| (node.id.clone(), ingress.clone())).collect(),
    ))
}

#[cfg(test)]
mod tests {
    use proto::model::TaskState;

    use super::*;
    use crate::fixtures::{
        in_state, network, network_id, node, node_id, put, remove, service, store, task, task_id,
    };

    /// Task 1 on node 1 and task 2 on node 2, both of a service on network 1. The desired state of task 1 is Shutdown.
    async fn stopping() -> Store {
        let store = store().await;
        put(&store, [node(1), node(2), node(3)]).await;
        put(&store, [network(1)]).await;
        let web = service(1, &[1]);
        put(&store, [web.clone()]).await;
        let running = |number, node| in_state(task(number, &web, node, &[1]), TaskState::Running);
        let mut first = running(1, 1);
        first.desired = TaskState::Shutdown;
        put(&store, [running(2, 2), first]).await;
        store
    }

    fn confirmed(node: u8, index: u64) -> Confirmed {
        [((node_id(node), network_id(1)), index)].into()
    }

    async fn waits(confirmations: &Confirmations, store: &Store) -> bool {
        tokio::time::timeout(Duration::from_secs(3), confirmations.drained(store, &task_id(1))).await.is_err()
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_waits_for_every_node_of_its_networks_and_no_other() {
        let (store, confirmations) = (stopping().await, Confirmations::default());
        let version = store.view().task(&task_id(1)).unwrap().meta.version;
        assert!(waits(&confirmations, &store).await);
        confirmations.add(&store.view(), &confirmed(1, version));
        confirmations.add(&store.view(), &confirmed(2, version - 1));
        assert!(waits(&confirmations, &store).await, "node 2 has confirmed an earlier update");
        let (later, _) = tokio::join!(waits(&confirmations, &store), async {
            confirmations.add(&store.view(), &confirmed(2, version + 1));
        });
        assert!(!later);
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_does_not_wait_for_nodes_that_are_down_or_if_its_service_was_removed() {
        let (store, confirmations) = (stopping().await, Confirmations::default());
        confirmations.add(&store.view(), &confirmed(1, u64::MAX));
        let mut down = node(2);
        down.status.state = NodeState::Down;
        let ((), waited) = tokio::join!(put(&store, [down]), waits(&confirmations, &store));
        assert!(!waited);

        let (store, confirmations) = (stopping().await, Confirmations::default());
        remove(&store, crate::fixtures::service_id(1)).await;
        assert!(!waits(&confirmations, &store).await);
    }

    #[tokio::test]
    async fn a_task_is_busy_until_each_node_has_finished_its_requests_or_is_down() {
        let store = stopping().await;
        let confirmations = Confirmations::default();
        let is_busy = |task| confirmations.is_busy(&store.view(), &task_id(task));
        let report = |node, task: Option<TaskId>| {
            let busy = [(node_id(node), BTreeSet::from_iter(task))].into();
            confirmations.record(&store.view(), &News { busy, ..News::default() });
        };

        report(1, Some(task_id(1)));
        report(2, Some(task_id(1)));
        report(1, None);
        assert!(is_busy(1) && !is_busy(2));

        let mut down = node(2);
        down.status.state = NodeState::Down;
        put(&store, [down]).await;
        assert!(!is_busy(1));
    }

    #[tokio::test]
    async fn confirmations_of_removed_nodes_and_networks_are_dropped() {
        let (store, confirmations) = (stopping().await, Confirmations::default());
        for number in 0..200 {
            let entry = ((NodeId::from(format!("gone{number}").as_str()), NetworkId::from("gone")), 1);
            confirmations.add(&store.view(), &[entry].into());
        }
        assert!(confirmations.confirmed.lock().len() <= 3 + MAX_REMOVED_NODES);
        assert!(confirmations.confirmed.lock().values().all(BTreeMap::is_empty));
    }
}
