//! Linearizable reads on real stores over TCP.

use std::convert::Infallible;
use std::time::Duration;

use proto::model::Node;
use raft_store::{Actor, ReadError, Store, Transaction, UpdateError};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::common::{Manager, bounded, create_node, group, has_node, leader, objects};

/// The time limit for a failed read. A missing majority is noticed after a second; the rest is for a loaded machine.
const AT_ONCE: Duration = Duration::from_secs(5);

fn knows(store: &Store, id: &str) -> bool {
    store.view().node(&id.into()).is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_on_any_manager_sees_writes_that_another_has_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    for number in 0..60 {
        let id = format!("node{number}");
        create_node(&managers[number % 3].store, &id).await;
        for reader in [&managers[(number + 1) % 3], &managers[(number + 2) % 3]] {
            bounded("a read", reader.store.linearize()).await.unwrap();
            assert!(knows(&reader.store, &id), "{} lacks {id}", reader.name);
        }
    }
}

/// So many reads at a time share rounds, while others write.
#[tokio::test(flavor = "multi_thread")]
async fn many_reads_at_a_time_all_see_what_was_before_them() {
    let dir = tempfile::tempdir().unwrap();
    let managers = group(dir.path(), &["a", "b", "c"]).await;
    let mut clients = JoinSet::new();
    for client in 0..200 {
        let (writer, reader) = (managers[client % 3].store.clone(), managers[(client + 1) % 3].store.clone());
        clients.spawn(async move {
            let id = format!("node{client}");
            create_node(&writer, &id).await;
            bounded("a read", reader.linearize()).await.unwrap();
            assert!(knows(&reader, &id), "{id}");
        });
    }
    while let Some(client) = clients.join_next().await {
        client.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_goes_on_with_the_next_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    create_node(&managers[0].store, "before").await;
    managers.remove(leader(&managers).await).kill().await;
    for manager in &managers {
        bounded("a read", manager.store.linearize()).await.unwrap();
        assert!(knows(&manager.store, "before"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_read_fails_soon_with_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let mut managers = group(dir.path(), &["a", "b", "c"]).await;
    for manager in &managers {
        create_node(&manager.store, &format!("by-{}", manager.name)).await;
    }
    has_node(&managers[0].store, "by-c").await;
    let left = managers.remove(leader(&managers).await);
    for manager in managers {
        manager.kill().await;
    }
    // First it still leads; once it has noticed the loss, it knows no leader.
    for _ in 0..3 {
        let begun = Instant::now();
        let refused = left.store.linearize().await.unwrap_err();
        assert!(matches!(refused, ReadError::NoQuorum(_)), "{refused}");
        assert!(begun.elapsed() < AT_ONCE, "{:?}", begun.elapsed());
        assert!(knows(&left.store, "by-c"), "local reads still work");
    }
    // An update without changes is not confirmed either, since other managers may have changed the object.
    let same = |tx: &mut Transaction| {
        let node = Node::clone(tx.node(&"by-c".into()).unwrap());
        tx.update(node);
        Ok::<_, Infallible>(())
    };
    let refused = left.store.update(&Actor::System, same).await.unwrap_err();
    assert!(matches!(refused, UpdateError::NoQuorum(_)), "{refused}");
    left.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_alone_has_its_majority() {
    let dir = tempfile::tempdir().unwrap();
    let manager = Manager::start(dir.path(), "a").await;
    manager.store.bootstrap(vec![objects::cluster().into()]).await.unwrap();
    create_node(&manager.store, "node").await;
    bounded("a read", manager.store.linearize()).await.unwrap();
    let store = manager.store.clone();
    manager.stop().await;
    assert_eq!(store.linearize().await, Err(ReadError::Stopped));
}
