//! A service that asks for at most one task waits for proof that the previous one has ended.

use std::time::Duration;

use manager::rules::tasks::convergence::{Convergence, convergence};
use manager::rules::tasks::wait_reason::wait_reasons;
use proto::model::*;
use tokio::time::advance;

use crate::support::*;

/// The only task of `db` runs on n1, which is then cut off. n2 is empty.
async fn cut_off() -> World {
    let world = World::with_nodes(1).await;
    let mut db = service("db", 1);
    spec_of(&mut db).at_most_one = true;
    world.put(db).await;
    world.work().await;
    world.put(node("n2")).await;

    world.change_node("n1", |node| node.status.state = NodeState::Down).await;
    world.work().await;
    world
}

#[tokio::test(start_paused = true)]
async fn the_replacement_waits_for_days_and_says_what_to_do() {
    let world = cut_off().await;

    advance(Duration::from_secs(3 * 24 * 3600)).await;
    world.work().await;

    assert_eq!(world.running_on("db"), [""; 0]);
    let view = world.store.view();
    let db = world.service("db");
    let (_, reason) = wait_reasons(&view, &db, world.now()).next().unwrap();
    assert!(reason.contains("node n1, which is down") && reason.contains("swarmctl node rm n1"), "{reason}");
    assert!(matches!(convergence(&view, &db, world.now(), world.now()), Convergence::Failed { .. }));
}

#[tokio::test(start_paused = true)]
async fn neither_an_update_nor_scaling_gets_around_the_wait() {
    let world = cut_off().await;

    world.change_spec("db", |spec| set_image(spec, "2")).await;
    world.work_for(100, |_| None).await;
    assert_eq!(world.running_on("db"), [""; 0]);

    for replicas in [0, 1] {
        world.scale("db", replicas).await;
        world.work_for(100, |_| None).await;
    }
    assert_eq!(world.running_on("db"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_replacement_starts_when_the_node_reports_the_end() {
    let world = cut_off().await;

    world.change_node("n1", |node| node.status.state = NodeState::Ready).await;
    advance(Duration::from_secs(3600)).await;
    world.plan_all().await;
    assert_eq!(world.live("db")[0].desired, TaskState::Ready, "the node has not stopped the task yet");

    world.work().await;
    assert_eq!(world.running_on("db"), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn the_replacement_starts_when_the_node_is_removed() {
    let world = cut_off().await;

    world.write(|tx| tx.remove(NodeId::from("n1"))).await;
    world.work().await;

    assert_eq!(world.running_on("db"), ["n2"]);
}
