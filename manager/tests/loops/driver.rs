//! Tests `reconcile` with a loop that pauses the nodes with a certain label.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use manager::infra::reconcile::{self, LeaderContext, Plan, Reconciler, WorkItems};
use proto::Clock;
use proto::model::*;
use raft_store::{Change, Object, Store, Tables, Term, Transaction};
use tokio_util::sync::CancellationToken;

use crate::support::*;

#[derive(Default)]
struct Pauser {
    full_passes: Arc<AtomicUsize>,
}

impl Reconciler for Pauser {
    const NAME: &'static str = "pauser";
    type Item = NodeId;
    type Action = NodeId;

    fn affected(&self, change: &Change, _: &Tables) -> Vec<NodeId> {
        change.object().as_node().map(|node| node.id.clone()).into_iter().collect()
    }

    fn plan(&self, view: &Tables, items: &WorkItems<NodeId>, _: SystemTime) -> Plan<NodeId, NodeId> {
        let nodes: Vec<NodeId> = match items {
            WorkItems::All => {
                self.full_passes.fetch_add(1, Ordering::SeqCst);
                view.nodes().iter().map(|node| node.id.clone()).collect()
            }
            WorkItems::Only(nodes) => nodes.iter().cloned().collect(),
        };
        let due = |id: &NodeId| view.node(id).is_some_and(|node| is_due(node));
        Plan { actions: nodes.into_iter().filter(due).collect(), wake_ups: Vec::new() }
    }

    fn apply(&self, id: &NodeId, _: SystemTime, tx: &mut Transaction) {
        let Some(mut node) = tx.node(id).map(|node| Node::clone(node)) else { return };
        if node.spec.annotations.labels.contains_key("bad") {
            // The store refuses a second network with the same name.
            tx.create(network("taken", &[]));
        }
        node.spec.availability = Availability::Pause;
        tx.update(node);
    }
}

fn is_due(node: &Node) -> bool {
    node.spec.annotations.labels.contains_key("pause") && node.spec.availability == Availability::Active
}

fn labelled(id: &str, labels: &[&str]) -> Node {
    let mut node = node(id);
    node.spec.annotations.labels = labels.iter().map(|label| ((*label).into(), String::new())).collect();
    node
}

fn context(store: &Store, term_ended: &CancellationToken) -> LeaderContext {
    let (store, term_ended) = (store.clone(), term_ended.clone());
    LeaderContext { store, term: Term(1), clock: Clock::system(), term_ended }
}

fn due(store: &Store) -> Vec<String> {
    store.view().nodes().iter().filter(|node| is_due(node)).map(|node| node.id.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_refused_action_does_not_delay_others() {
    let world = World::new();
    let mut taken = network("taken", &[]);
    taken.id = "other".into();
    world.put(taken).await;
    for n in 0..50 {
        world.put(labelled(&format!("n{n}"), &["pause"])).await;
    }
    world.put(labelled("n17-bad", &["pause", "bad"])).await;
    let term_ended = CancellationToken::new();
    let story = async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(due(&world.store), ["n17-bad"]);
        // By now the refused action is repeated at growing intervals.
        tokio::time::sleep(Duration::from_secs(60)).await;
        for n in 50..60 {
            world.put(labelled(&format!("n{n}"), &["pause"])).await;
            tokio::time::sleep(Duration::from_millis(1)).await;
            assert_eq!(due(&world.store), ["n17-bad"]);
        }
        world.write(|tx| tx.remove(NetworkId::from("other"))).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(due(&world.store).is_empty());
        term_ended.cancel();
    };
    tokio::join!(reconcile::run(context(&world.store, &term_ended), Pauser::default()), story);
}

#[tokio::test(start_paused = true)]
async fn a_loop_that_misses_commits_plans_everything() {
    let world = World::new();
    let (term_ended, pauser) = (CancellationToken::new(), Pauser::default());
    let full_passes = Arc::clone(&pauser.full_passes);
    let story = async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(full_passes.load(Ordering::SeqCst), 1);
        world.put(labelled("n0", &["pause"])).await;
        // Nothing else runs meanwhile.
        tokio::task::unconstrained(async {
            for n in 0..5000 {
                world.write(|tx| tx.create(Object::from(node(&format!("m{n}"))))).await;
            }
        })
        .await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert_eq!(full_passes.load(Ordering::SeqCst), 2);
        assert!(due(&world.store).is_empty());
        term_ended.cancel();
    };
    tokio::join!(reconcile::run(context(&world.store, &term_ended), pauser), story);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_written_after_the_term_has_ended() {
    let world = World::new();
    world.store.set_leadership(raft_store::Leadership { leading: Some(Term(2)), leader: Some(1) });
    world.put(labelled("n0", &["pause"])).await;
    // The loop was started for term 1, and ends by itself.
    let term_ended = CancellationToken::new();
    reconcile::run(context(&world.store, &term_ended), Pauser::default()).await;
    assert_eq!(due(&world.store), ["n0"]);
}
