//! A node receives the directory of its own networks only. `differences` tests that updates add up to the directory.

mod differences;
mod feeds;

use std::collections::BTreeMap;

use endpoint_batch::StreamDecoder;
use proto::model::{
    ContainerStatus, ENCRYPTED, Health, HealthState, Keyring, KeyringId, Network, NetworkId, NetworkKey,
    NodeState, Sensitive, TaskState,
};
use proto::network::network_update::Kind;
use proto::network::{
    Encryption, Endpoint, KeysReport, Moment, NetworkDirectory, NetworkUpdate, NodeEndpoint, VirtualIp,
};
use raft_store::{Store, Tables};

use super::entry::{self, Scope};
use super::shared::Shared;
use super::stream::SentNetworks;
use super::{members, report};
use crate::fixtures::{
    in_state, network, network_id, node, node_id, put, remove, service, store, task, task_id,
};
use crate::infra::nodes::fanout::{History, PendingChanges};
use crate::infra::nodes::rate_limit::RateLimit;

/// The directory as a node has it after the updates: the entries of each network, and the nodes attached to each.
#[derive(Clone, Debug, Default, PartialEq)]
struct ReceivedDirectory(BTreeMap<String, Entries>, BTreeMap<String, Nodes>);

type Nodes = BTreeMap<String, NodeEndpoint>;

/// Endpoints by task, virtual addresses by service, and the encryption.
type Entries = (BTreeMap<String, Endpoint>, BTreeMap<String, VirtualIp>, Option<Encryption>);

impl ReceivedDirectory {
    fn apply(&mut self, updates: Vec<NetworkUpdate>) {
        for update in updates {
            let id = update.network_id;
            match update.kind.unwrap() {
                Kind::Gone(_) => {
                    self.0.remove(&id).expect("only a network that was sent can be gone");
                    self.1.remove(&id);
                }
                Kind::Complete(all) => self.replace(id, all),
                Kind::Difference(difference) => {
                    let nodes = self.1.entry(id.clone()).or_default();
                    difference.removed_nodes.iter().for_each(|node| drop(nodes.remove(node)));
                    nodes.extend(difference.set_nodes.into_iter().map(|node| (node.node_id.clone(), node)));
                    let (endpoints, vips, encryption) =
                        self.0.get_mut(&id).expect("a difference follows the complete directory");
                    *encryption = difference.encryption.or(encryption.take());
                    difference.removed_endpoints.iter().for_each(|task| drop(endpoints.remove(task)));
                    difference.removed_virtual_ips.iter().for_each(|service| drop(vips.remove(service)));
                    endpoints.extend(difference.set_endpoints.into_iter().map(|e| (e.task_id.clone(), e)));
                    vips.extend(difference.set_virtual_ips.into_iter().map(|v| (v.service_id.clone(), v)));
                }
            }
        }
    }

    fn replace(&mut self, id: String, all: NetworkDirectory) {
        self.1
            .insert(id.clone(), all.nodes.iter().map(|node| (node.node_id.clone(), node.clone())).collect());
        self.0.insert(id, as_maps(all));
    }

    fn networks(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).collect()
    }
}

fn as_maps(all: NetworkDirectory) -> Entries {
    let endpoints = all.endpoints.into_iter().map(|endpoint| (endpoint.task_id.clone(), endpoint));
    let vips = all.virtual_ips.into_iter().map(|vip| (vip.service_id.clone(), vip));
    (endpoints.collect(), vips.collect(), all.encryption)
}

/// The directory that a node should have, computed from the store alone.
fn complete_directory(tables: &Tables, node: u8) -> ReceivedDirectory {
    let mut directory = ReceivedDirectory::default();
    for id in members::networks(tables, &node_id(node)) {
        directory.replace(id.to_string(), entry::complete(tables, &id, &node_id(node), Scope::ALL));
    }
    directory
}

/// The stream of updates to a node. Nodes with odd numbers get the compact directory.
struct Follower {
    number: u8,
    sent: SentNetworks,
    decoder: StreamDecoder,
    /// The state of its manager.
    shared: Shared,
    /// The moment of the last response.
    moment: Moment,
    watch: raft_store::Watch,
    received: ReceivedDirectory,
    /// True if the node must confirm the last updates.
    must_confirm: bool,
}

impl Follower {
    fn new(store: &Store, number: u8) -> Self {
        let sent = SentNetworks::new(node_id(number), number % 2 == 1, BTreeMap::new(), 0);
        let mut shared = Shared::default();
        shared.restart(&store.view());
        let moment = shared.recent.now();
        Self {
            number,
            sent,
            decoder: StreamDecoder::default(),
            shared,
            moment,
            watch: store.watch(),
            received: ReceivedDirectory::default(),
            must_confirm: false,
        }
    }

    /// Connects the node to a manager with these recent changes, which `watch` continues. Returns its first updates.
    fn move_to(&mut self, store: &Store, (shared, watch): (Shared, raft_store::Watch)) -> Vec<NetworkUpdate> {
        let known = self.received.0.keys().map(|id| (NetworkId::from(id.as_str()), self.moment)).collect();
        self.sent = SentNetworks::new(node_id(self.number), self.number % 2 == 1, known, u64::MAX);
        self.decoder = StreamDecoder::default();
        (self.shared, self.watch) = (shared, watch);
        self.receive_commits();
        self.send_updates(store)
    }

    fn receive_commits(&mut self) {
        while let Some(commit) = self.watch.try_next().unwrap() {
            let affected = SentNetworks::affected(&commit);
            self.shared.record(&commit, affected.as_ref());
            if let Some(affected) = affected {
                self.sent.note(&node_id(self.number), &affected);
            }
        }
    }

    fn send_updates(&mut self, store: &Store) -> Vec<NetworkUpdate> {
        let view = store.view();
        let pending = self.sent.take_pending(&view, &mut self.shared).into_iter();
        let mut updates = Vec::from_iter(pending.map(|update| update.build(&view, &node_id(self.number))));
        updates.iter_mut().for_each(|update| self.decoder.expand(update).unwrap());
        assert!(updates.iter().all(|update| update.index == view.index()));
        if !updates.is_empty() {
            self.moment = self.shared.recent.now();
        }
        self.must_confirm = updates.iter().any(|update| update.confirm);
        self.received.apply(updates.clone());
        updates
    }

    /// Receives all commits so far, then sends the updates once. Returns their number.
    fn catch_up(&mut self, store: &Store) -> usize {
        self.receive_commits();
        self.send_updates(store).len()
    }
}

/// A manager that has recorded every commit since some view.
struct Manager {
    begun: raft_store::View,
    commits: Vec<std::sync::Arc<raft_store::Commit>>,
    watch: raft_store::Watch,
}

impl Manager {
    fn new(store: &Store) -> Self {
        let watch = store.watch();
        Self { begun: watch.view.clone(), commits: Vec::new(), watch }
    }

    fn recent_changes(&mut self, store: &Store) -> (Shared, raft_store::Watch) {
        while let Some(commit) = self.watch.try_next().unwrap() {
            self.commits.push(commit);
        }
        let mut shared = Shared::default();
        shared.restart(&self.begun);
        self.commits.iter().for_each(|commit| shared.record(commit, SentNetworks::affected(commit).as_ref()));
        (shared, store.watch())
    }
}

async fn two_nodes_on_two_networks() -> Store {
    let store = store().await;
    put(&store, [node(1), node(2), node(3)]).await;
    put(&store, [network(1), network(2)]).await;
    let (web, db) = (service(1, &[1]), service(2, &[2]));
    put(&store, [web.clone(), db.clone()]).await;
    put(&store, [task(1, &web, 1, &[1]), task(2, &web, 2, &[1]), task(3, &db, 2, &[2])]).await;
    store
}

#[tokio::test]
async fn a_node_receives_the_networks_of_its_tasks_and_no_other() {
    let store = two_nodes_on_two_networks().await;
    let mut followers = [1, 2, 3].map(|number| Follower::new(&store, number));
    for follower in &mut followers {
        follower.catch_up(&store);
    }
    assert_eq!(followers[0].received.networks(), ["network1"]);
    assert_eq!(followers[1].received.networks(), ["network1", "network2"]);
    assert!(followers[2].received.networks().is_empty());

    let (endpoints, vips, _) = &followers[0].received.0["network1"];
    let other = &endpoints["task2"];
    assert_eq!(
        (other.vtep.as_str(), other.addresses.as_slice()),
        ("192.0.2.2", &["10.0.1.4".to_owned()][..])
    );
    assert_eq!(other.mac, [0x02, 0x42, 10, 0, 1, 4]);
    assert!(!other.ready);
    assert_eq!(vips["service1"].addresses, ["10.0.1.201"]);
}

#[tokio::test]
async fn templates_in_host_names_are_expanded() {
    let store = two_nodes_on_two_networks().await;
    let view = store.view();
    for (template, expected) in [
        ("", ""),
        ("box", "box"),
        ("{{.Service.Name}}-{{.Task.Slot}}-{{.Node.Hostname}}", "svc1-1-host1"),
        ("{{.Nope}}", ""),
    ] {
        let mut task = task(1, &service(1, &[1]), 1, &[1]);
        std::sync::Arc::make_mut(&mut task.spec).container.hostname = template.into();
        let endpoint = entry::endpoint(&view, &"network1".into(), &task).unwrap();
        assert_eq!(endpoint.hostname, expected);
    }
}

#[tokio::test]
async fn a_network_is_gone_after_the_nodes_last_task_on_it() {
    let store = two_nodes_on_two_networks().await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    put(&store, [in_state(task(1, &service(1, &[1]), 1, &[1]), TaskState::Shutdown)]).await;
    follower.catch_up(&store);
    assert!(follower.received.networks().is_empty());
    // The node gets no further updates of the network.
    put(&store, [in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running)]).await;
    assert_eq!(follower.catch_up(&store), 0);
}

#[tokio::test]
async fn changes_that_do_not_affect_the_entries_are_not_sent() {
    let store = two_nodes_on_two_networks().await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    put(&store, [in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Preparing)]).await;
    put(&store, [in_state(task(3, &service(2, &[2]), 2, &[2]), TaskState::Running)]).await;
    assert_eq!(follower.catch_up(&store), 0);
}

#[tokio::test]
async fn tasks_of_a_node_that_is_down_stay_but_are_not_ready() {
    let store = two_nodes_on_two_networks().await;
    put(&store, [in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running)]).await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    assert!(follower.received.0["network1"].0["task2"].ready);
    let mut down = node(2);
    down.status.state = NodeState::Down;
    put(&store, [down]).await;
    follower.catch_up(&store);
    let endpoint = &follower.received.0["network1"].0["task2"];
    assert!(!endpoint.ready && endpoint.lost);
}

#[tokio::test]
async fn an_unhealthy_task_is_not_ready_and_nodes_must_confirm_that() {
    let store = two_nodes_on_two_networks().await;
    let in_health = |state| {
        let mut task = in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running);
        let health = Some(Health { state, succeeded: true, ..Health::default() });
        task.status.container = Some(ContainerStatus { pid: 9, health, ..ContainerStatus::default() });
        task
    };
    put(&store, [in_health(HealthState::Healthy)]).await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    assert!(follower.received.0["network1"].0["task2"].ready && !follower.must_confirm);
    put(&store, [in_health(HealthState::Unhealthy)]).await;
    follower.catch_up(&store);
    assert!(!follower.received.0["network1"].0["task2"].ready && follower.must_confirm);
}

#[tokio::test]
async fn a_task_whose_process_has_died_is_not_ready_before_it_has_ended() {
    let store = two_nodes_on_two_networks().await;
    let with_process = |pid| {
        let mut task = in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running);
        task.status.container = Some(ContainerStatus { pid, ..ContainerStatus::default() });
        task
    };
    put(&store, [with_process(9)]).await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    assert!(follower.received.0["network1"].0["task2"].ready);
    put(&store, [with_process(0)]).await;
    follower.catch_up(&store);
    assert!(!follower.received.0["network1"].0["task2"].ready && !follower.must_confirm);
}

#[tokio::test]
async fn nodes_must_confirm_each_version_of_a_stopping_task() {
    let store = two_nodes_on_two_networks().await;
    let running = || in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running);
    put(&store, [running()]).await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    assert!(!follower.must_confirm);
    for desired in [TaskState::Shutdown, TaskState::Remove] {
        let mut leaving = running();
        leaving.desired = desired;
        put(&store, [leaving]).await;
        assert_eq!(follower.catch_up(&store), 1);
        assert!(follower.must_confirm);
    }
    put(&store, [in_state(running(), TaskState::Shutdown)]).await;
    follower.catch_up(&store);
    assert!(!follower.must_confirm, "the task has ended");
}

#[tokio::test]
async fn after_missed_commits_everything_is_sent_again() {
    let store = two_nodes_on_two_networks().await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    // The stream misses this commit.
    put(&store, [in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Failed)]).await;
    follower.watch = store.watch();
    follower.shared.restart(&store.view());
    follower.sent.resync();
    follower.catch_up(&store);
    assert_eq!(follower.received, complete_directory(&store.view(), 1));
}

#[tokio::test]
async fn a_node_that_reconnects_is_sent_the_changes_or_everything() {
    let store = two_nodes_on_two_networks().await;
    let mut other = Manager::new(&store);
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    let ended = || in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Failed);
    put(&store, [ended()]).await;
    remove(&store, task_id(2)).await;
    let moment = follower.moment;
    let updates = follower.move_to(&store, other.recent_changes(&store));
    let [NetworkUpdate { kind: Some(Kind::Difference(difference)), .. }] = &updates[..] else {
        panic!("{updates:?}")
    };
    assert_eq!(
        (difference.since, difference.removed_endpoints.as_slice()),
        (moment.index, &["task2".to_owned()][..])
    );
    assert!(difference.set_endpoints.is_empty() && difference.set_virtual_ips.is_empty());

    // The same index of another history, a future index, and one from before the commits that the manager has recorded.
    let known = |index, mark| BTreeMap::from([(network_id(1), Moment { index, mark })]);
    let Moment { index, mark } = follower.moment;
    let late = Manager::new(&store).recent_changes(&store).0;
    put(&store, [node(3)]).await;
    let mut managers = [other.recent_changes(&store).0, late];
    for (moment, manager, resumes) in [
        (known(index, mark), 0, true),
        (known(index, mark ^ 1), 0, false),
        (known(index + 1000, mark), 0, false),
        (known(index, mark), 1, true),
        (known(index - 1, mark), 1, false),
    ] {
        let mut sent = SentNetworks::new(node_id(1), true, moment.clone(), 0);
        let [update] = sent.take_pending(&store.view(), &mut managers[manager]).try_into().unwrap();
        let differs = matches!(update.build(&store.view(), &node_id(1)).kind, Some(Kind::Difference(_)));
        assert_eq!(differs, resumes, "{moment:?}");
    }
}

#[tokio::test]
async fn networks_that_the_node_no_longer_needs_are_gone_after_it_reconnects() {
    let store = two_nodes_on_two_networks().await;
    let mut other = Manager::new(&store);
    let mut follower = Follower::new(&store, 2);
    follower.catch_up(&store);
    put(&store, [in_state(task(3, &service(2, &[2]), 2, &[2]), TaskState::Failed)]).await;
    follower.move_to(&store, other.recent_changes(&store));
    assert_eq!(follower.received.networks(), ["network1"]);
}

#[tokio::test]
async fn a_node_that_reconnects_must_confirm_stopping_tasks_again() {
    let store = two_nodes_on_two_networks().await;
    let mut other = Manager::new(&store);
    let mut leaving = in_state(task(2, &service(1, &[1]), 2, &[1]), TaskState::Running);
    leaving.desired = TaskState::Shutdown;
    put(&store, [leaving]).await;
    let mut follower = Follower::new(&store, 1);
    follower.catch_up(&store);
    let updates = follower.move_to(&store, other.recent_changes(&store));
    assert!(
        updates.len() == 1 && follower.must_confirm,
        "the first manager may not have received the confirmation"
    );
}

fn keyring(number: u8, epoch: u64) -> Keyring {
    let secret = Sensitive::new(vec![number; 32]);
    Keyring {
        id: KeyringId::of(&network_id(number)),
        meta: Default::default(),
        keys: vec![NetworkKey { generation: 1, secret }],
        sending: 1,
        epoch,
        since: std::time::SystemTime::UNIX_EPOCH,
        wanted: 0,
        members: BTreeMap::new(),
        roster: 0,
        settled: 0,
    }
}

async fn report_keys(store: &Store, node: u8, network: u8, drawn: u8, epoch: u64) {
    let network_id = network_id(network).to_string();
    let view = store.view();
    let roster =
        view.keyrings().by_network(&NetworkId::from(network_id.as_str())).map_or(0, |keyring| keyring.roster);
    let (incarnation, receives) = (vec![drawn; 16], roster.saturating_sub(u64::from(drawn % 2)));
    let sends = receives / 2;
    let report = KeysReport { network_id, incarnation, epoch, receives, sends, ..Default::default() };
    report::write(store, &RateLimit::default(), &node_id(node), vec![report]).await.unwrap();
}

#[tokio::test]
async fn keys_reach_exactly_the_nodes_with_a_task_on_the_network() {
    let store = two_nodes_on_two_networks().await;
    let mut encrypted = network(2);
    encrypted.spec.driver.options.insert(ENCRYPTED.into(), String::new());
    put::<Network>(&store, [encrypted]).await;
    put(&store, [keyring(2, 1)]).await;
    let mut followers = [1, 2, 3].map(|number| Follower::new(&store, number));
    followers.iter_mut().for_each(|follower| _ = follower.catch_up(&store));
    assert_eq!(followers[0].received.networks(), ["network1"]);
    assert_eq!(followers[0].received.0["network1"].2, None, "the network is not encrypted");
    let encryption = followers[1].received.0["network2"].2.clone().unwrap();
    assert_eq!((encryption.keys[0].secret.as_slice(), encryption.members.len()), (&[2; 32][..], 0));
    assert!(followers[2].received.networks().is_empty());

    // A node that reports becomes a member. The report of a node without a task on the network is ignored.
    report_keys(&store, 2, 2, 7, 9).await;
    report_keys(&store, 1, 2, 8, 1).await;
    followers.iter_mut().for_each(|follower| _ = follower.catch_up(&store));
    let members = followers[1].received.0["network2"].2.clone().unwrap().members;
    let member = (members[0].node_id.as_str(), members[0].vtep.as_str());
    assert_eq!((members.len(), member), (1, ("node2", "192.0.2.2")));
    let view = store.view();
    let known = &view.keyrings().by_network(&network_id(2)).unwrap().members;
    assert_eq!((known.len(), known[&node_id(2)].confirmed), (1, 1), "a future epoch is ignored");
    // Its confirmation is not sent to the nodes.
    report_keys(&store, 2, 2, 7, 0).await;
    assert_eq!(followers[1].catch_up(&store), 0);
}
