//! Only the leader declares nodes down. These tests run on tokio's clock.

mod pings;

use std::convert::Infallible;
use std::future::Future;
use std::sync::Arc;

use proto::Dial;
use proto::raft::liveness_server::Liveness as _;
use raft_store::{Actor, Leadership, RaftId};
use tonic::transport::Channel;

use super::last_heartbeats::MAX_MISSED;
use super::*;
use crate::fixtures::{node, node_id, put, store};

struct Nowhere;

impl Dial for Nowhere {
    /// The address has no host, so calls fail at once and without I/O, for which the paused clock would not wait.
    fn channel(&self, _: &str) -> Channel {
        Channel::from_static("/").connect_lazy()
    }
}

/// Runs `story` beside the loop; time passes only when all are idle.
async fn beside<F: Future<Output = ()>>(store: &Store, liveness: &Arc<Liveness>, story: F) {
    Box::pin(beside_with(store, liveness, &ping::NoPing, story)).await;
}

async fn beside_with(store: &Store, liveness: &Liveness, ping: &dyn Ping, story: impl Future<Output = ()>) {
    let cancel = CancellationToken::new();
    let connections = Connections::new(Arc::new(Nowhere));
    let story = Box::pin(async {
        story.await;
        cancel.cancel();
    });
    tokio::join!(Box::pin(liveness.run(store, &connections, ping, &cancel)), story);
}

fn state(store: &Store, number: u8) -> NodeState {
    store.view().node(&node_id(number)).unwrap().status.state
}

async fn is_down(store: &Store, number: u8) {
    let down = |view: &raft_store::View| {
        (view.node(&node_id(number))?.status.state == NodeState::Down).then_some(())
    };
    tokio::time::timeout(Duration::from_secs(60), crate::infra::store_wait::until_found(store, down))
        .await
        .expect("goes down");
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_down_after_three_periods() {
    let store = store().await;
    put(&store, [node(1), node(2)]).await;
    let liveness = Arc::new(Liveness::default());
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        let start = Instant::now();
        let beating = async {
            loop {
                liveness.record(&node_id(2));
                tokio::time::sleep(period).await;
            }
        };
        tokio::select! {
            () = is_down(&store, 1) => {}
            () = beating => {}
        }
        let took = start.elapsed();
        assert!(took > period * MAX_MISSED && took <= period * MAX_MISSED + period, "{took:?}");
        assert_eq!(state(&store, 2), NodeState::Ready);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_not_received_a_shorter_period_stays_up() {
    let store = store().await;
    put(&store, [node(1)]).await;
    let liveness = Arc::new(Liveness::default());
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        tokio::time::sleep(period).await;
        liveness.record(&node_id(1));
        let shorten = |tx: &mut raft_store::Transaction| {
            let mut cluster = proto::model::Cluster::clone(tx.cluster().unwrap());
            cluster.spec.dispatcher.heartbeat_period = period / 5;
            tx.update(cluster);
            Ok::<_, Infallible>(())
        };
        store.update(&Actor::System, shorten).await.unwrap();
        // The node has not received the shorter period yet.
        tokio::time::sleep(period).await;
        assert_eq!(state(&store, 1), NodeState::Ready);
        for _ in 0..50 {
            liveness.record(&node_id(1));
            tokio::time::sleep(period / 5).await;
        }
        assert_eq!(state(&store, 1), NodeState::Ready);
        let last = Instant::now();
        is_down(&store, 1).await;
        assert!(last.elapsed() < period, "{:?}", last.elapsed());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_comes_back_gets_the_whole_time_again() {
    let store = store().await;
    put(&store, [node(1)]).await;
    let liveness = Arc::new(Liveness::default());
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        is_down(&store, 1).await;
        // As its session does.
        put(&store, [node(1)]).await;
        tokio::time::sleep(period * 2).await;
        assert_eq!(state(&store, 1), NodeState::Ready);
        is_down(&store, 1).await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_manager_that_does_not_lead_declares_no_node_down() {
    let store = store().await;
    put(&store, [node(1)]).await;
    store.set_leadership(Leadership { leading: None, leader: Some(RaftId::from(9u8)) });
    let liveness = Arc::new(Liveness::default());
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        tokio::time::sleep(period * 10).await;
        assert_eq!(state(&store, 1), NodeState::Ready);
        let beat = BeatRequest { node_ids: vec!["node1".into()] };
        let refused = Listener(Arc::clone(&liveness)).beat(Request::new(beat)).await.unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
        // A new leader starts the time limit again.
        store.set_leadership(Leadership { leading: Some(Term(2)), leader: Some(1) });
        let start = Instant::now();
        is_down(&store, 1).await;
        assert!(start.elapsed() > period * MAX_MISSED);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_at_other_managers_count() {
    let store = store().await;
    put(&store, [node(1)]).await;
    let liveness = Arc::new(Liveness::default());
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        let listener = Listener(Arc::clone(&liveness));
        tokio::time::sleep(period).await;
        for _ in 0..6 {
            tokio::time::sleep(period).await;
            listener.beat(Request::new(BeatRequest { node_ids: vec!["node1".into()] })).await.unwrap();
        }
        assert_eq!(state(&store, 1), NodeState::Ready);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn all_nodes_can_be_declared_down_at_once() {
    let store = store().await;
    let mut large = proto::model::EngineDescription::default();
    large.labels.insert("size".into(), "x".repeat(60 << 10));
    let nodes = (1..=100).map(|number| {
        let mut node = node(number);
        node.description.as_mut().unwrap().engine = large.clone();
        node
    });
    for node in nodes {
        put(&store, [node]).await;
    }
    beside(&store, &Arc::new(Liveness::default()), async {
        for number in 1..=100 {
            is_down(&store, number).await;
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_manager_reports_that_it_does_not_reach_the_leader() {
    let store = store().await;
    let liveness = Arc::new(Liveness::default());
    let mut reaches = liveness.reaches_leader();
    let period = heartbeat::period(&store.view());
    beside(&store, &liveness, async {
        tokio::time::sleep(period).await;
        assert!(*reaches.borrow());
        // The leader cannot be reached, or refuses this manager because it was removed.
        store.set_leadership(Leadership { leading: None, leader: Some(RaftId::from(9u8)) });
        let lost = Instant::now();
        reaches.wait_for(|reaches| !reaches).await.unwrap();
        assert!(
            (period - round(&store.view())..=period * 3 / 2).contains(&lost.elapsed()),
            "{:?}",
            lost.elapsed()
        );
        store.set_leadership(Leadership { leading: Some(Term(2)), leader: Some(1) });
        let back = Instant::now();
        reaches.wait_for(|reaches| *reaches).await.unwrap();
        assert!(back.elapsed() <= round(&store.view()));
    })
    .await;
}
