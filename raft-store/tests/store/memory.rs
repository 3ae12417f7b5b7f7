//! A store without Raft has the same methods and results.

use std::convert::Infallible;
use std::time::{Duration, SystemTime};

use proto::Clock;
use proto::model::{Task, TaskState};
use raft_store::{Actor, Lagged, Leadership, Store, Term, Transaction, UpdateError};

use crate::common::{create_node, objects};

#[tokio::test]
async fn the_closure_runs_again_after_a_conflict_and_gives_up_after_many() {
    let store = Store::in_memory();
    store.inject_conflicts(3);
    let mut runs = 0;
    let create = |tx: &mut Transaction| {
        runs += 1;
        tx.create(objects::node("a"));
        Ok::<_, Infallible>(())
    };
    store.update(&Actor::System, create).await.unwrap();
    assert_eq!(runs, 4);
    store.inject_conflicts(1000);
    let create = |tx: &mut Transaction| {
        tx.create(objects::node("b"));
        Ok::<_, Infallible>(())
    };
    assert_eq!(store.update(&Actor::System, create).await, Err(UpdateError::Conflict));
}

#[tokio::test]
async fn a_task_is_written_only_if_its_last_update_differs_from_the_stored_one() {
    let store = Store::in_memory();
    let create = |tx: &mut Transaction| {
        tx.create(objects::service("web", &[]));
        tx.create(objects::task("t", "web", 1));
        Ok::<_, Infallible>(())
    };
    store.update(&Actor::System, create).await.unwrap();
    let stored = Task::clone(store.view().task(&"t".into()).unwrap());
    let stopped = Task { desired: TaskState::Shutdown, ..stored.clone() };
    for (updates, index) in [(vec![&stored], 1), (vec![&stopped, &stored], 1), (vec![&stopped], 2)] {
        let update = |tx: &mut Transaction| {
            updates.iter().for_each(|task| tx.update(Task::clone(task)));
            Ok::<_, Infallible>(())
        };
        store.update(&Actor::System, update).await.unwrap();
        assert_eq!(store.view().index(), index);
    }
}

#[tokio::test]
async fn nothing_is_committed_where_nothing_changes_or_the_closure_refuses() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000);
    let store = Store::in_memory_with_clock(Clock::new(move || now));
    let create = |tx: &mut Transaction| {
        tx.create(objects::node("a"));
        assert!(tx.node(&"a".into()).is_some(), "it sees its own writes");
        Ok::<_, Infallible>(())
    };
    store.update(&Actor::System, create).await.unwrap();
    let view = store.view();
    let node = view.node(&"a".into()).unwrap().clone();
    assert_eq!((node.meta.version, node.meta.created_at), (1, now));

    let same = |tx: &mut Transaction| {
        let node = tx.node(&"a".into()).unwrap().clone();
        tx.update(node);
        tx.create(objects::node("b"));
        tx.remove(proto::model::NodeId::from("b"));
        tx.remove(proto::model::NodeId::from("c"));
        Ok::<_, Infallible>(())
    };
    store.update(&Actor::System, same).await.unwrap();
    assert_eq!(store.view().index(), 1);
    let refuse = |tx: &mut Transaction| {
        tx.remove(proto::model::NodeId::from("a"));
        Err::<(), _>("no")
    };
    assert_eq!(store.update(&Actor::System, refuse).await, Err(UpdateError::Aborted("no")));
    assert!(store.view().node(&"a".into()).is_some());

    // The object was read before another change, so trying again cannot help.
    let change = |tx: &mut Transaction| {
        let mut changed = proto::model::Node::clone(&node);
        changed.role = proto::model::Role::Manager;
        tx.update(changed);
        Ok::<_, Infallible>(())
    };
    store.update(&Actor::System, change).await.unwrap();
    assert_eq!(store.update(&Actor::System, change).await, Err(UpdateError::Conflict));
    assert!(store.view().index() == 2 && view.index() == 1, "views never change");
}

#[tokio::test]
async fn a_watch_has_every_commit_and_a_slow_one_gets_an_error() {
    let store = Store::in_memory();
    let mut watch = store.watch();
    for number in 0..10 {
        create_node(&store, &format!("node{number}")).await;
    }
    for index in 1..=10 {
        let commit = watch.next().await.unwrap();
        assert_eq!((commit.index, commit.view.nodes().len() as u64), (index, index));
        assert_eq!(watch.view.index(), index);
        assert!(commit.changes[0].before.is_none());
    }
    assert_eq!(watch.try_next().unwrap().map(|commit| commit.index), None);
    for number in 0..5000 {
        create_node(&store, &format!("more{number}")).await;
    }
    assert!(matches!(watch.next().await, Err(Lagged { missed }) if missed >= 900));
    assert_eq!(store.watch().view.nodes().len(), 5010);
}

#[tokio::test]
async fn an_update_as_leader_is_refused_after_the_leadership_is_lost() {
    let store = Store::in_memory();
    let term = store.leadership().borrow().leading.unwrap();
    let create = |id: &'static str| {
        move |tx: &mut Transaction| {
            tx.create(objects::node(id));
            Ok::<_, Infallible>(())
        }
    };
    store.update_as_leader(&Actor::System, term, create("a")).await.unwrap();
    store.set_leadership(Leadership { leading: Some(Term(7)), leader: Some(1) });
    assert_eq!(
        store.update_as_leader(&Actor::System, term, create("b")).await,
        Err(UpdateError::LostLeadership)
    );
    store.update(&Actor::System, create("c")).await.unwrap();
}

#[tokio::test]
async fn an_unknown_actor_writes_nothing() {
    let store = Store::in_memory();
    let create = |tx: &mut Transaction| {
        tx.create(objects::node("a"));
        Ok::<_, Infallible>(())
    };

    assert!(matches!(store.update(&Actor::Unknown, create).await, Err(UpdateError::Denied(_))));
    assert_eq!(store.view().nodes().len(), 0);
}
