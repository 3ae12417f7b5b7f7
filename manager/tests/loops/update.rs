//! Rolling updates, step by step.

use std::sync::Arc;

use manager::control::allocator::Allocator;
use manager::control::orchestrator::Orchestrator;
use manager::control::scheduler::Scheduler;
use proto::model::Sensitive;
use proto::model::*;
use tokio::time::advance;

use crate::orchestrator::run_all;
use crate::support::*;

async fn running(replicas: u64, update: UpdateConfig) -> World {
    let world = World::with_nodes(3).await;
    let mut web = service("web", replicas);
    spec_of(&mut web).update = update;
    set_image(spec_of(&mut web), "web:1");
    world.put(web).await;
    world.settle(&Orchestrator).await;
    run_all(&world, "web").await;
    world
}

fn status(world: &World) -> Option<UpdateState> {
    let view = world.store.view();
    view.service(&"web".into()).unwrap().update_status.as_ref().map(|status| status.state)
}

/// Slots whose live tasks are all of the image.
fn on_image(world: &World, image: &str) -> usize {
    world.live("web").iter().filter(|task| task.spec.container.image == image).count()
}

/// Brings all tasks to their desired states.
async fn run_and_stop(world: &World) {
    world.prepare_successors("web").await;
    for task in world.tasks("web") {
        if task.desired > TaskState::Running && !task.status.state.is_terminal() {
            world.observe(&task.id, TaskState::Shutdown).await;
        }
    }
    world.settle(&Orchestrator).await;
    for task in world.live("web") {
        if task.desired == TaskState::Running && task.status.state < TaskState::Running {
            run_all(world, "web").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slots_are_updated_so_many_at_a_time_and_after_the_delay() {
    let world =
        running(5, UpdateConfig { parallelism: 2, delay: 10 * SECOND, ..UpdateConfig::default() }).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    assert_eq!((status(&world), on_image(&world, "web:2")), (Some(UpdateState::Updating), 2));
    assert!(world.live("web").iter().any(|task| task.desired == TaskState::Ready), "the old tasks still run");
    run_and_stop(&world).await;
    assert_eq!(world.settle(&Orchestrator).await, 0, "the delay has not passed");
    for expected in [4, 5] {
        advance(10 * SECOND).await;
        world.settle(&Orchestrator).await;
        assert_eq!(on_image(&world, "web:2"), expected);
        run_and_stop(&world).await;
    }
    assert_eq!(status(&world), Some(UpdateState::Updating), "the last tasks are still monitored");
    advance(5 * SECOND).await;
    world.settle(&Orchestrator).await;
    assert_eq!(status(&world), Some(UpdateState::Completed));
}

#[tokio::test(start_paused = true)]
async fn an_update_waits_for_the_end_of_a_task_whose_process_has_died() {
    let world = running(1, UpdateConfig::default()).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    run_and_stop(&world).await;
    let new = world.live("web").remove(0);
    world.change_task(&new.id, |task| task.status.container = Some(ContainerStatus::default())).await;
    advance(60 * SECOND).await;
    world.settle(&Orchestrator).await;
    assert_eq!(status(&world), Some(UpdateState::Updating));
    world.observe(&new.id, TaskState::Failed).await;
    world.settle(&Orchestrator).await;
    assert_eq!(status(&world), Some(UpdateState::Paused));
}

#[tokio::test(start_paused = true)]
async fn start_first_keeps_the_old_task_until_the_new_one_runs() {
    let config = UpdateConfig { parallelism: 0, order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
    let world = running(3, config).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    assert_eq!((on_image(&world, "web:1"), on_image(&world, "web:2")), (3, 3));
    assert!(world.live("web").iter().all(|task| task.desired == TaskState::Running));
    run_all(&world, "web").await;
    world.settle(&Orchestrator).await;
    assert_eq!((on_image(&world, "web:1"), on_image(&world, "web:2")), (0, 3));
}

#[tokio::test(start_paused = true)]
async fn a_newer_spec_takes_over() {
    let config = UpdateConfig { parallelism: 1, order: UpdateOrder::StartFirst, ..UpdateConfig::default() };
    let world = running(2, config).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    world.change_spec("web", |spec| set_image(spec, "web:3")).await;
    for _ in 0..4 {
        world.settle(&Orchestrator).await;
        run_all(&world, "web").await;
    }
    assert_eq!((on_image(&world, "web:1"), on_image(&world, "web:2"), on_image(&world, "web:3")), (0, 0, 2));
}

#[tokio::test(start_paused = true)]
async fn an_update_whose_task_fails_pauses_and_says_why() {
    let world = running(3, UpdateConfig::default()).await;
    world.change_spec("web", |spec| set_image(spec, "web:bad")).await;
    world.settle(&Orchestrator).await;
    let bad = world.live("web").into_iter().find(|task| task.spec.container.image == "web:bad").unwrap();
    run_and_stop(&world).await;
    world
        .change_task(&bad.id, |task| {
            task.status.state = TaskState::Failed;
            task.status.err = "task: non-zero exit (1)".into();
        })
        .await;
    world.settle(&Orchestrator).await;
    let view = world.store.view();
    let status = view.service(&"web".into()).unwrap().update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::Paused);
    let id = &bad.id;
    assert_eq!(
        status.message,
        format!("update paused due to failure or early termination of task {id}: task: non-zero exit (1)")
    );
    assert_eq!((on_image(&world, "web:1"), on_image(&world, "web:bad")), (2, 1));
    advance(600 * SECOND).await;
    world.settle(&Orchestrator).await;
    assert_eq!(on_image(&world, "web:1"), 2, "a paused update does not change the other slots");
    world.change_spec("web", |spec| set_image(spec, "web:1")).await;
    world.settle(&Orchestrator).await;
    assert_eq!(on_image(&world, "web:1"), 3);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_never_became_healthy_has_failed_the_update() {
    for (succeeded, expected) in [(false, UpdateState::Paused), (true, UpdateState::Updating)] {
        let world = running(3, UpdateConfig { parallelism: 1, ..UpdateConfig::default() }).await;
        world.change_spec("web", |spec| set_image(spec, "web:2")).await;
        world.settle(&Orchestrator).await;
        let new = world.live("web").into_iter().find(|task| task.spec.container.image == "web:2").unwrap();
        run_and_stop(&world).await;
        advance(1200 * SECOND).await;
        let now = world.now();
        let health = Health { state: HealthState::Unhealthy, succeeded, ..Health::default() };
        world
            .change_task(&new.id, |task| {
                (task.status.state, task.status.timestamp) = (TaskState::Failed, now);
                task.status.container =
                    Some(ContainerStatus { health: Some(health.clone()), ..ContainerStatus::default() });
            })
            .await;
        world.settle(&Orchestrator).await;
        assert_eq!(status(&world), Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn failures_do_not_stop_an_update_that_shall_continue() {
    let config = UpdateConfig { failure_action: FailureAction::Continue, ..UpdateConfig::default() };
    let world = running(2, config).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    run_and_stop(&world).await;
    let new = world.live("web").into_iter().find(|task| task.spec.container.image == "web:2").unwrap();
    world.observe(&new.id, TaskState::Failed).await;
    world.settle(&Orchestrator).await;
    assert_eq!(status(&world), Some(UpdateState::Updating));
    for _ in 0..3 {
        advance(60 * SECOND).await;
        world.settle(&Orchestrator).await;
        run_and_stop(&world).await;
    }
    assert_eq!(on_image(&world, "web:2"), 2);
}

/// Does the same, but runs only the tasks that have a node.
async fn run_and_stop_on_nodes(world: &World) {
    world.prepare_successors("web").await;
    for task in world.tasks("web") {
        if task.desired > TaskState::Running && !task.status.state.is_terminal() {
            world.observe(&task.id, TaskState::Shutdown).await;
        }
    }
    world.settle(&Orchestrator).await;
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
    for task in world.live("web") {
        if task.desired == TaskState::Running && task.status.state >= TaskState::Assigned {
            world.observe(&task.id, TaskState::Running).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_without_room_does_not_keep_the_others_from_the_update() {
    let world = World::with_nodes(3).await;
    world.change_node("n1", |node| node.description.as_mut().unwrap().memory_bytes = 1 << 30).await;
    let mut web = service("web", 0);
    spec_of(&mut web).mode = Mode::Global;
    task_spec_of(&mut web).reservations.memory_bytes = 3 << 30;
    set_image(spec_of(&mut web), "web:1");
    world.put(web).await;
    run_and_stop_on_nodes(&world).await;
    let running = |image: &str| {
        let running = |task: &&Arc<Task>| task.status.state == TaskState::Running;
        world.live("web").iter().filter(running).filter(|task| task.spec.container.image == image).count()
    };
    assert_eq!(running("web:1"), 2, "one node has no room");
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    for _ in 0..4 {
        world.settle(&Orchestrator).await;
        run_and_stop_on_nodes(&world).await;
    }
    assert_eq!((running("web:1"), running("web:2")), (0, 2));
}

const THREE_REPLICAS: Mode = Mode::Replicated { replicas: 3 };

/// A service on `nodes` nodes, with one task on each at most, and a start-first update to web:2 under way.
async fn start_first_with_one_replica_per_node(nodes: usize, mode: Mode) -> World {
    let world = World::with_nodes(nodes).await;
    let mut web = service("web", 3);
    spec_of(&mut web).mode = mode;
    spec_of(&mut web).update.order = UpdateOrder::StartFirst;
    task_spec_of(&mut web).placement.max_replicas = 1;
    set_image(spec_of(&mut web), "web:1");
    world.put(web).await;
    run_and_stop_on_nodes(&world).await;
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world
}

async fn go_on(world: &World) {
    for _ in 0..8 {
        world.settle(&Orchestrator).await;
        run_and_stop_on_nodes(world).await;
        advance(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_first_update_without_room_pauses_and_names_both_ways_out() {
    for mode in [THREE_REPLICAS, Mode::Global] {
        let world = start_first_with_one_replica_per_node(3, mode).await;
        go_on(&world).await;
        let view = world.store.view();
        let update = view.service(&"web".into()).unwrap().update_status.clone().unwrap();
        assert_eq!(update.state, UpdateState::Paused);
        for part in
            ["max replicas per node reached", "--update-order stop-first", "--replicas-max-per-node 2"]
        {
            assert!(update.message.contains(part), "{}", update.message);
        }
        let is_old = |task: &&Arc<Task>| task.spec.container.image == "web:1";
        assert_eq!(world.live("web").iter().filter(is_old).count(), 3, "the old tasks go on");

        world.change_spec("web", |spec| spec.update.order = UpdateOrder::StopFirst).await;
        go_on(&world).await;
        advance(5 * SECOND).await;
        world.settle(&Orchestrator).await;
        assert_eq!((on_image(&world, "web:2"), status(&world)), (3, Some(UpdateState::Completed)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_first_update_goes_on_with_one_free_node_or_more_replicas_per_node() {
    let world = start_first_with_one_replica_per_node(4, THREE_REPLICAS).await;
    go_on(&world).await;
    assert_eq!(on_image(&world, "web:2"), 3);

    let world = start_first_with_one_replica_per_node(3, THREE_REPLICAS).await;
    go_on(&world).await;
    world.change_spec("web", |spec| Arc::make_mut(&mut spec.task).placement.max_replicas = 2).await;
    go_on(&world).await;
    let running = |task: &&Arc<Task>| task.status.state == TaskState::Running;
    assert_eq!((on_image(&world, "web:2"), world.live("web").iter().filter(running).count()), (3, 3));
}

/// Creates the next tasks of the update and places them, but none starts or ends.
async fn schedule(world: &World) {
    world.settle(&Orchestrator).await;
    world.settle(&Allocator).await;
    world.settle(&Scheduler).await;
}

#[tokio::test(start_paused = true)]
async fn a_start_first_update_goes_on_when_a_slow_task_begins_to_run_and_makes_room() {
    let world = start_first_with_one_replica_per_node(4, THREE_REPLICAS).await;
    world.change_spec("web", |spec| spec.update.parallelism = 2).await;
    schedule(&world).await;
    advance(10 * SECOND).await;
    // The other new task waits for the node of the task that this one replaces.
    let placed = world.live("web").into_iter().find(|task| task.status.state == TaskState::Assigned);
    world.observe(&placed.expect("one node is free").id, TaskState::Running).await;
    go_on(&world).await;
    assert_eq!(on_image(&world, "web:2"), 3);
}

#[tokio::test(start_paused = true)]
async fn a_start_first_update_goes_on_when_an_old_task_has_ended_slowly() {
    let world = start_first_with_one_replica_per_node(4, THREE_REPLICAS).await;
    // A node has memory for one task, so stopping the old one makes no room until it has ended.
    world.change_spec("web", |spec| Arc::make_mut(&mut spec.task).reservations.memory_bytes = 5 << 30).await;
    go_on(&world).await;
    world.change_spec("web", |spec| set_image(spec, "web:3")).await;
    world.settle(&Orchestrator).await;
    run_and_stop_on_nodes(&world).await;
    schedule(&world).await;
    advance(10 * SECOND).await;
    go_on(&world).await;
    assert_eq!(on_image(&world, "web:3"), 3);
}

#[tokio::test(start_paused = true)]
async fn tolerated_failures_delay_no_other_slot_and_are_retried_after_the_delay() {
    let update = UpdateConfig {
        order: UpdateOrder::StartFirst,
        failure_action: FailureAction::Continue,
        ..UpdateConfig::default()
    };
    let world = running(2, update).await;
    world.change_spec("web", |spec| set_image(spec, "web:bad")).await;
    let failed = async || {
        for _ in 0..6 {
            world.settle(&Orchestrator).await;
            for task in world.live("web") {
                if task.spec.container.image == "web:bad" && task.desired == TaskState::Running {
                    world.observe(&task.id, TaskState::Failed).await;
                }
            }
        }
        world.tasks("web").iter().filter(|task| task.status.state == TaskState::Failed).count()
    };
    assert_eq!(failed().await, 2, "one in each slot");
    advance(4 * SECOND).await;
    assert_eq!(failed().await, 2);
    advance(SECOND).await;
    assert_eq!(failed().await, 4);
    assert_eq!(on_image(&world, "web:1"), 2, "the old tasks continue to run");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_spec_first_replaces_tasks_that_wait_for_a_node() {
    let world = running(2, UpdateConfig::default()).await;
    let place = |constraint: &'static str| {
        move |spec: &mut ServiceSpec| {
            Arc::make_mut(&mut spec.task).placement.constraints = vec![constraint.into()];
        }
    };
    world.change_spec("web", place("node.role==manager")).await;
    world.settle(&Orchestrator).await;
    run_and_stop_on_nodes(&world).await;
    let waiting = |world: &World| {
        let waits = |task: &&Arc<Task>| task.status.state < TaskState::Assigned;
        world.live("web").iter().filter(waits).map(|task| task.slot).collect::<Vec<_>>()
    };
    let before = waiting(&world);
    assert_eq!(before.len(), 1);
    world.change_spec("web", place("node.role==worker")).await;
    world.settle(&Orchestrator).await;
    assert_eq!(waiting(&world), before, "the other one runs");
}

#[tokio::test(start_paused = true)]
async fn raising_the_counter_replaces_tasks_though_nothing_else_changed() {
    let world = running(1, UpdateConfig::default()).await;
    let old = world.live("web")[0].id.clone();
    world.change_spec("web", |spec| std::sync::Arc::make_mut(&mut spec.task).force_update += 1).await;
    world.settle(&Orchestrator).await;
    world.prepare_successors("web").await;
    assert_ne!(world.live("web")[0].id, old);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_has_ended_for_good_is_tried_again_with_a_new_spec() {
    let mut web = service("web", 1);
    task_spec_of(&mut web).restart.condition = RestartCondition::None;
    let world = World::with_nodes(1).await;
    world.put(web).await;
    world.settle(&Orchestrator).await;
    run_all(&world, "web").await;
    world.observe(&world.live("web")[0].id, TaskState::Failed).await;
    world.settle(&Orchestrator).await;
    assert!(world.live("web").is_empty());
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    assert_eq!(world.live("web").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_status_of_a_rollback_names_it() {
    let world = running(1, UpdateConfig::default()).await;
    world.change_spec("web", |spec| set_image(spec, "web:0")).await;
    world
        .write(|tx| {
            let mut web = Service::clone(tx.services().by_name("web").unwrap());
            web.update_status = Some(Box::new(UpdateStatus {
                state: UpdateState::RollbackStarted,
                started_at: Some(tx.now()),
                ..UpdateStatus::default()
            }));
            tx.update(web);
        })
        .await;
    world.settle(&Orchestrator).await;
    assert_eq!(on_image(&world, "web:0"), 1);
    run_and_stop(&world).await;
    advance(5 * SECOND).await;
    world.settle(&Orchestrator).await;
    assert_eq!(status(&world), Some(UpdateState::RollbackCompleted));
}

#[tokio::test(start_paused = true)]
async fn a_new_login_for_the_registry_replaces_only_tasks_without_their_image() {
    let renew = |spec: &mut ServiceSpec| {
        let registry_auth = Some(Sensitive::new("new".into()));
        Arc::make_mut(&mut spec.task).container.registry_auth = registry_auth;
    };
    let world = running(2, UpdateConfig::default()).await;
    world.change_spec("web", renew).await;
    assert_eq!(world.settle(&Orchestrator).await, 0, "all tasks run");

    let world = World::with_nodes(1).await;
    let mut web = service("web", 2);
    spec_of(&mut web).update.parallelism = 0;
    world.put(web).await;
    world.settle(&Orchestrator).await;
    world.change_spec("web", renew).await;
    world.settle(&Orchestrator).await;
    assert!(world.live("web").iter().all(|task| task.spec.container.registry_auth.is_some()));
}

#[tokio::test(start_paused = true)]
async fn an_update_waits_for_a_registry_that_is_away_and_then_goes_on() {
    const IMAGE: &str = "web:2@sha256:0123";
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let world = running(3, UpdateConfig { parallelism: 1, order, ..UpdateConfig::default() }).await;
        world.change_spec("web", |spec| set_image(spec, IMAGE)).await;
        for _ in 0..3 {
            world.settle(&Orchestrator).await;
            assert_eq!((status(&world), on_image(&world, IMAGE)), (Some(UpdateState::Updating), 1));
            let new = world.live("web").into_iter().find(|task| task.spec.container.image == IMAGE).unwrap();
            let rejected = TaskStatus {
                cause: TaskCause::Registry,
                ..TaskStatus::new(TaskState::Rejected, "", world.now())
            };
            world.change_task(&new.id, |task| task.status = rejected.clone()).await;
            world.settle(&Orchestrator).await;
            assert_eq!(on_image(&world, IMAGE), 0, "the next attempt has a delay");
            advance(60 * SECOND).await;
        }
        for _ in 0..10 {
            world.settle(&Orchestrator).await;
            run_and_stop(&world).await;
            advance(10 * SECOND).await;
        }
        assert_eq!((status(&world), on_image(&world, IMAGE)), (Some(UpdateState::Completed), 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_very_large_batch_prepares_only_its_first_tasks_ahead() {
    let world = running(1027, UpdateConfig { parallelism: 0, ..UpdateConfig::default() }).await;
    // The last slots are created only when the first ones have a node.
    world.settle(&Orchestrator).await;
    run_all(&world, "web").await;
    let old = world.live("web");
    world.change_spec("web", |spec| set_image(spec, "web:2")).await;
    world.settle(&Orchestrator).await;
    assert_eq!(on_image(&world, "web:1"), 1024);
    world.prepare_successors("web").await;
    assert_eq!((old.len(), on_image(&world, "web:1"), on_image(&world, "web:2")), (1027, 0, 1024));
    let last = || Vec::from_iter(world.live("web")[1024..].iter().map(|task| (task.slot.0, task.desired)));

    world.observe(&old[1025].id, TaskState::Shutdown).await;
    world.settle(&Orchestrator).await;
    assert_eq!(last(), [(1026, TaskState::Running)]);

    // The other old tasks are slow to stop.
    advance(30 * SECOND).await;
    world.settle(&Orchestrator).await;
    assert_eq!(last(), [(1025, TaskState::Ready), (1026, TaskState::Running), (1027, TaskState::Ready)]);
    assert_eq!(status(&world), Some(UpdateState::Updating));
}
