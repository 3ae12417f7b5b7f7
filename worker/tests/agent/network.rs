//! Attaches tasks to networks: when a network counts as complete, and which parts of the kernel are not touched.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::Owner;
use engine::network::{CacheWriter, Kernel, Membership, NetworkConfig, Networks, Underlay};
use engine::runtime::fake::Call;
use netdriver::{Desired, NetworkKey, SandboxKey, Scope, Subject};
use proto::network::network_update::Kind;
use proto::network::{Moment, NetworkDirectory, NetworkUpdate, WatchResponse};
use proto::wire::TaskState;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::kernel::FakeKernel;
use super::manager::Manager;
use super::node::{Node, endpoint, task};
use super::wait::{wait_for, wait_until};

const UNDERLAY: &str = "192.0.2.1 4789";

struct Actor {
    networks: Networks,
    _running: JoinSet<()>,
}

fn actor(kernel: Arc<dyn Kernel>, underlay: Option<Underlay>) -> Actor {
    let (networks, run) = Networks::new(kernel, Owner::SwarmTask, CancellationToken::new());
    networks.join(Membership { node: "n1".into(), underlay, cache: CacheWriter::disabled() });
    let mut running = JoinSet::new();
    running.spawn(run);
    Actor { networks, _running: running }
}

fn task_network(id: &str, host: u8) -> NetworkConfig {
    worker::task_network::from_task(&task(id, host)).unwrap()
}

fn complete(peers: &[(&str, u8)]) -> WatchResponse {
    let endpoints = peers.iter().map(|(task, host)| endpoint(task, "n2", "192.0.2.2", *host)).collect();
    let directory = NetworkDirectory { endpoints, ..Default::default() };
    let kind = Some(Kind::Complete(directory));
    let update = NetworkUpdate { network_id: "net1".into(), index: 1, kind, ..Default::default() };
    WatchResponse { updates: vec![update], moment: None }
}

fn peers(kernel_state: &Desired) -> Vec<String> {
    kernel_state.overlays().flat_map(|overlay| overlay.peers.keys()).map(ToString::to_string).collect()
}

#[tokio::test]
async fn a_task_starts_only_once_the_directory_of_its_network_is_in_the_kernel() {
    let (node, manager) = (Node::new(), Manager::start("m1").await);
    manager.state.withholds_directory.store(true, Ordering::Relaxed);
    manager.assign(vec![task("t1", 3)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Preparing).await;
    wait_until("made", || node.runtime.config("t1").is_some()).await;
    assert!(node.runtime.calls().iter().all(|(call, _)| *call != Call::Start));
    worker.stop().await;

    manager.state.withholds_directory.store(false, Ordering::Relaxed);
    manager.endpoints(vec![endpoint("t9", "n2", "192.0.2.2", 4)]);
    let worker = node.start(&[&manager]);
    manager.reported("t1", TaskState::Running).await;
    assert_eq!(peers(&node.kernel.state()), ["t9"]);
    manager.endpoints(vec![endpoint("t8", "n2", "192.0.2.2", 5)]);
    node.kernel.until("new peer", |kernel_state| peers(kernel_state) == ["t8"]).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_network_that_arrives_before_its_tasks_is_confirmed_at_its_own_moment() {
    let actor = actor(FakeKernel::new(), None);
    actor.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    let at = |index| Some(Moment { index, mark: 1 });
    actor.networks.update(WatchResponse { updates: Vec::new(), moment: at(3) }).await.unwrap();
    let mut awaited = WatchResponse { moment: at(9), ..complete(&[("t9", 4)]) };
    (awaited.updates[0].index, awaited.updates[0].confirm) = (9, true);
    actor.networks.update(awaited).await.unwrap();
    assert_eq!(*actor.networks.applied_updates().borrow(), [("net1".into(), 9)].into());
}

#[tokio::test]
async fn the_kernel_is_not_changed_before_the_directory_is_received() {
    let kernel = FakeKernel::new();
    let before = actor(kernel.clone(), None);
    before.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    before.networks.update(complete(&[("t9", 4)])).await.unwrap();
    before.networks.attach("t1".into(), task_network("t1", 3)).await.unwrap();
    let kernel_state = kernel.state();
    drop(before);
    kernel.set_state(Desired {
        sandboxes: kernel_state
            .sandboxes
            .iter()
            .map(|(k, v)| (k.clone(), v.clone()))
            .chain([(SandboxKey::new("stray"), netdriver::Sandbox::default())])
            .collect(),
        ..kernel_state
    });

    let after = actor(kernel.clone(), Underlay::parse(UNDERLAY));
    after.networks.adopt("t1".into(), task_network("t1", 3));
    after.networks.finish_adoption();
    let (networks, attached) = (after.networks.clone(), task_network("t2", 5));
    let mut attaching = JoinSet::new();
    attaching.spawn(async move { networks.attach("t2".into(), attached).await });
    // A request that needs no directory is completed, which shows that the other one waits.
    after.networks.detach("gone".into(), NetworkConfig::default()).await.unwrap();
    assert_eq!(peers(&kernel.state()), ["t9"]);
    assert!(kernel.state().sandboxes.contains_key(&SandboxKey::new("stray")));
    assert!(!kernel.state().sandboxes.contains_key(&SandboxKey::new("t2")));

    after.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    after.networks.update(complete(&[("t7", 6)])).await.unwrap();
    attaching.join_next().await.unwrap().unwrap().unwrap();
    kernel
        .until("stray gone", |kernel_state| !kernel_state.sandboxes.contains_key(&SandboxKey::new("stray")))
        .await;
    assert_eq!(peers(&kernel.state()), ["t7"]);
    assert_eq!(kernel.state().sandboxes.len(), 2);
}

#[tokio::test]
async fn a_network_is_removed_with_its_last_task() {
    let kernel = FakeKernel::new();
    let node = actor(kernel.clone(), None);
    node.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    node.networks.update(complete(&[])).await.unwrap();
    for (id, host) in [("t1", 3), ("t2", 4)] {
        node.networks.attach(id.into(), task_network(id, host)).await.unwrap();
    }
    node.networks.detach("t1".into(), task_network("t1", 3)).await.unwrap();
    assert!(kernel.state().networks.contains_key(&NetworkKey::new("net1")));
    node.networks.detach("t2".into(), task_network("t2", 4)).await.unwrap();
    assert_eq!(kernel.state(), Desired::default());
}

#[tokio::test]
async fn failures_of_sandboxes_are_returned_and_those_of_networks_retried() {
    let kernel = FakeKernel::new();
    let node = actor(kernel.clone(), None);
    node.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    node.networks.update(complete(&[])).await.unwrap();
    let refusal = (Subject::Sandbox(SandboxKey::new("t1")), "no buffer space".to_owned());
    kernel.faults.lock().push(refusal.clone());
    let refused = node.networks.attach("t1".into(), task_network("t1", 3)).await.unwrap_err();
    assert_eq!(refused.to_string(), "network: no buffer space");
    kernel.faults.lock().push(refusal);
    node.networks.detach("t1".into(), task_network("t1", 3)).await.unwrap_err();
    node.networks.detach("t1".into(), task_network("t1", 3)).await.unwrap();

    node.networks.attach("t2".into(), task_network("t2", 4)).await.unwrap();
    let refusal = (Subject::Network(NetworkKey::new("net1")), "busy".to_owned());
    kernel.faults.lock().push(refusal);
    node.networks.update(complete(&[("t9", 9)])).await.unwrap();
    kernel.until("peer after another attempt", |kernel_state| peers(kernel_state) == ["t9"]).await;
}

#[tokio::test(start_paused = true)]
async fn periodic_audits_repair_the_node_and_count_repairs() {
    let kernel = FakeKernel::new();
    let node = actor(kernel.clone(), None);
    node.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    node.networks.update(complete(&[])).await.unwrap();
    node.networks.attach("t1".into(), task_network("t1", 3)).await.unwrap();
    node.networks.finish_adoption();
    let all = |passes: &Vec<Scope>| passes.iter().filter(|scope| **scope == Scope::All).count();
    wait_for(&kernel.reconciliations, "first audit", |passes| (all(passes) == 1).then_some(())).await;
    kernel.set_state(Desired::default());
    tokio::time::sleep(Duration::from_secs(61)).await;
    kernel.until("repaired", |kernel_state| kernel_state.sandboxes.len() == 1).await;
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(node.networks.mended(), 1, "an audit without changes does not count");
}

#[tokio::test]
async fn a_requested_audit_counts_only_repairs() {
    let kernel = FakeKernel::new();
    let node = actor(kernel.clone(), None);
    node.networks.start_directory(Underlay::parse(UNDERLAY).unwrap());
    node.networks.adopt("t1".into(), task_network("t1", 3));
    node.networks.finish_adoption();
    // The first audit waits for the directory, and its changes do not count as mended.
    let updating = async {
        tokio::task::yield_now().await;
        node.networks.update(complete(&[])).await.unwrap();
    };
    let (audited, ()) = tokio::join!(node.networks.audit(), updating);
    assert_eq!(audited.unwrap(), [""; 0]);
    kernel.set_state(Desired::default());
    assert_eq!(node.networks.audit().await.unwrap().len(), 1);
    assert_eq!(node.networks.audit().await.unwrap(), [""; 0]);
    assert_eq!(node.networks.mended(), 1);

    let refusal = (Subject::Network(NetworkKey::new("net1")), "busy".to_owned());
    kernel.faults.lock().push(refusal);
    let error = node.networks.audit().await.unwrap_err().to_string();
    assert_eq!(error, "network: network net1: busy");
}
