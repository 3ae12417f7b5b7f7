//! A node that is silent, or cannot start tasks, holds up no service.

use std::sync::Arc;
use std::time::Duration;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::reaper::Reaper;
use manager::control::scheduler::Scheduler;
use proto::model::*;
use tokio::time::advance;

use crate::support::*;

async fn settle(world: &World) {
    world.settle(&Reaper).await;
    world.settle(&Orchestrator).await;
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
}

fn on_n1(world: &World) -> Vec<Arc<Task>> {
    world.live("web").into_iter().filter(|task| task.node == Some("n1".into())).collect()
}

/// Lets n1 fail at all of its tasks.
async fn fail_on_n1(world: &World) {
    let status =
        TaskStatus { cause: TaskCause::Node, ..TaskStatus::new(TaskState::Rejected, "", world.now()) };
    for task in on_n1(world) {
        world.change_task(&task.id, |task| task.status = status.clone()).await;
    }
    advance(Duration::from_millis(1)).await;
    settle(world).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_start_tasks_gets_none_for_a_growing_while() {
    let world = World::with_nodes(2).await;
    let (mut replicas, mut pauses) = (12, Vec::new());
    world.put(service("web", replicas)).await;
    settle(&world).await;
    for _ in 0..6 {
        fail_on_n1(&world).await;
        let unhindered = world.live("web").iter().filter(|task| task.desired == TaskState::Running).count();
        assert_eq!(unhindered as u64, replicas, "the replacements wait for no delay");
        let mut pause = 0;
        while on_n1(&world).is_empty() {
            advance(Duration::from_secs(11)).await;
            (pause, replicas) = (pause + 11, replicas + 1);
            world.scale("web", replicas).await;
            settle(&world).await;
        }
        pauses.push(pause);
    }
    assert!(pauses.is_sorted() && (pauses[0], pauses[5]) == (11, 121), "{pauses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_task_that_fits_only_on_a_faulty_node_is_repeated_with_delays() {
    let (world, mut without_history) = (World::new(), cluster());
    without_history.spec.orchestration.task_history_retention_limit = 0;
    world.put(without_history).await;
    world.put(node("n1")).await;
    world.put(service("web", 1)).await;
    settle(&world).await;
    fail_on_n1(&world).await;
    for _ in 0..3 {
        assert_eq!(on_n1(&world).len(), 1);
        fail_on_n1(&world).await;
        settle(&world).await;
        assert!(world.live("web").is_empty());
        advance(Duration::from_secs(60)).await;
        settle(&world).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_fault_of_a_node_pauses_no_update() {
    let world = World::with_nodes(1).await;
    world.put(service("web", 1)).await;
    settle(&world).await;
    world.change_spec("web", |spec| set_image(spec, "two")).await;
    settle(&world).await;
    world.put(node("n2")).await;
    fail_on_n1(&world).await;
    let view = world.store.view();
    assert_eq!(
        view.services().by_name("web").unwrap().update_status.as_ref().unwrap().state,
        UpdateState::Updating
    );
    assert_eq!(world.live("web")[0].node, Some("n2".into()));
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_node_keeps_only_the_tasks_that_it_has_started() {
    let world = World::with_nodes(2).await;
    world.put(service("web", 4)).await;
    settle(&world).await;
    let started = on_n1(&world)[0].id.clone();
    world.observe(&started, TaskState::Running).await;
    world.change_node("n1", |node| node.status.state = NodeState::Disconnected).await;
    settle(&world).await;
    assert_eq!(on_n1(&world).iter().map(|task| &task.id).collect::<Vec<_>>(), [&started]);
    assert_eq!(world.live("web").iter().filter(|task| task.desired == TaskState::Running).count(), 4);
}

#[tokio::test(start_paused = true)]
async fn all_tasks_leave_a_machine_that_shuts_down() {
    let world = World::with_nodes(1).await;
    let mut agent = service("agent", 0);
    spec_of(&mut agent).mode = Mode::Global;
    world.put(agent).await;
    world.put(service("web", 3)).await;
    world.work().await;
    let set_label = |value: &'static str| {
        world.change_node("n1", move |node| {
            node.description.as_mut().unwrap().engine.labels.insert(SHUTDOWN_LABEL.into(), value.into());
        })
    };
    set_label("true").await;
    settle(&world).await;
    assert!(on_n1(&world).is_empty() && world.live("agent").is_empty());
    let reason = "no suitable node (1 node not available for new tasks: n1 is shutting down)";
    assert_eq!(Vec::from_iter(world.live("web").iter().map(|task| task.status.err.clone())), [reason; 3]);
    set_label("").await;
    world.work().await;
    assert_eq!((world.running_on("web").len(), world.running_on("agent").len()), (3, 1));
}
