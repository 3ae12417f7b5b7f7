//! Tasks outlast an interruption of their node, and slots with volumes keep their addresses.

use proto::model::*;

use crate::support::*;
use crate::volumes::database;

async fn cluster_of_three() -> World {
    let world = World::with_nodes(3).await;
    world.put(network("net", &["10.0.9.0/24"])).await;
    let mut db = database("db", 3);
    attach(&mut db, "net");
    world.put(db).await;
    world.work().await;
    world
}

fn addresses(world: &World, service: &str) -> Vec<Vec<String>> {
    world.live(service).iter().map(|task| addresses_of(task)).collect()
}

fn ids(world: &World, service: &str) -> Vec<TaskId> {
    world.tasks(service).iter().map(|task| task.id.clone()).collect()
}

async fn set_state(world: &World, nodes: &[&str], state: NodeState) {
    for id in nodes {
        world.change_node(id, |node| node.status.state = state).await;
    }
    world.work().await;
}

#[tokio::test(start_paused = true)]
async fn a_task_that_can_run_nowhere_else_carries_on_when_its_node_returns() {
    let world = cluster_of_three().await;
    let before = ids(&world, "db");

    set_state(&world, &["n1"], NodeState::Down).await;
    assert_eq!(world.live("db").len(), 4, "a replacement waits");
    set_state(&world, &["n1"], NodeState::Ready).await;

    assert_eq!(ids(&world, "db"), before);
    assert!(world.tasks("db").iter().all(|task| task.desired == TaskState::Running));
}

#[tokio::test(start_paused = true)]
async fn a_slot_keeps_its_address_through_a_crash_an_update_and_a_power_cut() {
    let world = cluster_of_three().await;
    let before = addresses(&world, "db");

    world.observe(&world.live("db")[0].id, TaskState::Failed).await;
    let mut web = service("web", 5);
    attach(&mut web, "net");
    world.put(web).await;
    world.work().await;
    assert_eq!(addresses(&world, "db"), before);

    world.force("db").await;
    world.work().await;
    assert_eq!(addresses(&world, "db"), before);

    let all = ["n1", "n2", "n3"];
    let running = world.live("db");
    set_state(&world, &all, NodeState::Down).await;
    for id in all {
        world.change_node(id, |node| node.status.state = NodeState::Ready).await;
    }
    for task in running {
        world.observe(&task.id, TaskState::Failed).await;
    }
    world.work().await;
    assert_eq!(addresses(&world, "db"), before);
}

#[tokio::test(start_paused = true)]
async fn a_slot_gets_its_address_back_after_scaling_to_zero() {
    let world = cluster_of_three().await;
    let before = addresses(&world, "db");

    world.scale("db", 0).await;
    world.work().await;
    assert!(world.tasks("db").is_empty());
    let mut web = service("web", 250);
    attach(&mut web, "net");
    world.put(web).await;
    world.work().await;

    world.scale("db", 3).await;
    world.work().await;
    assert_eq!(addresses(&world, "db"), before);
}

#[tokio::test(start_paused = true)]
async fn a_slot_keeps_its_address_in_an_update_while_its_node_is_away() {
    let world = cluster_of_three().await;
    let before = addresses(&world, "db");

    set_state(&world, &["n1"], NodeState::Down).await;
    world.force("db").await;
    world.work().await;
    set_state(&world, &["n1"], NodeState::Ready).await;
    assert_eq!(addresses(&world, "db"), before);
}
