//! A task whose bind mount has no source on a node goes to another one.

use std::cell::RefCell;
use std::collections::BTreeSet;

use proto::model::MountType;
use proto::model::*;

use crate::simulation::*;
use crate::support::*;

/// The service is never restarted, and the swarm keeps no history.
async fn swarm(nodes: usize, mode: Mode, source: &str) -> World {
    let world = World::with_nodes(nodes).await;
    world.set_history_limit(0).await;
    let mut web = service("web", 0);
    spec_of(&mut web).mode = mode;
    task_spec_of(&mut web).restart.condition = RestartCondition::None;
    mount(&mut web, MountType::Bind, source);
    world.put(web).await;
    world
}

#[tokio::test(start_paused = true)]
async fn tasks_and_their_updates_find_the_one_node_that_has_the_path() {
    let lacks_path = |task: &Task| LACKS_PATH.filter(|_| !is_on(task, "n7"));
    let world = swarm(8, Mode::Replicated { replicas: 2 }, "/srv").await;
    world.work_with(lacks_path).await;
    assert_eq!(world.running_on("web"), ["n7", "n7"]);
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        world.change_spec("web", |spec| spec.update.order = order).await;
        world.force("web").await;
        world.work_for(6, lacks_path).await;
        assert_eq!(world.update_status("web").0, UpdateState::Completed);
        assert_eq!(world.running_on("web"), ["n7", "n7"]);
    }
    tokio::time::advance(3600 * SECOND).await;
    world.work().await;
    assert!(world.tasks("web").len() <= 6, "the rejections are forgotten");
}

#[tokio::test(start_paused = true)]
async fn a_path_of_one_slot_says_nothing_about_the_others() {
    let world = swarm(3, Mode::Replicated { replicas: 3 }, "/srv/{{.Task.Slot}}").await;
    world.work_with(|task| LACKS_PATH.filter(|_| !is_on(task, &format!("n{}", task.slot.0)))).await;
    assert_eq!(world.running_on("web"), ["n1", "n2", "n3"]);
}

#[tokio::test(start_paused = true)]
async fn tasks_wait_if_all_nodes_lack_the_path_and_are_tried_again() {
    for (mode, nodes) in [(Mode::Replicated { replicas: 3 }, "n1, n2, n3"), (Mode::Global, "n1")] {
        let world = swarm(3, mode, "/srv").await;
        let tried = RefCell::new(BTreeSet::new());
        let lacks_path = |task: &Task| {
            tried.borrow_mut().insert(task.id.clone());
            LACKS_PATH
        };
        world.work_for(50, lacks_path).await;
        let expected = format!("no suitable node (bind source path does not exist: /srv on {nodes})");
        assert_eq!(world.live("web")[0].status.err, expected);
        assert_eq!(tried.borrow().len(), 6, "each node was tried twice");
        world.work_for(20, |_| None).await;
        assert_eq!(world.running_on("web").len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_fails_if_all_nodes_lack_the_path() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let world = swarm(7, Mode::Replicated { replicas: 2 }, "/srv").await;
        world.work().await;
        world.change_spec("web", |spec| spec.update.order = order).await;
        world.force("web").await;
        world.work_with(|_| LACKS_PATH).await;
        let (state, message) = world.update_status("web");
        assert_eq!(state, UpdateState::Paused);
        assert!(message.ends_with("/srv on n1, n2, n3, n4, n5, n6, n7)"), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_waits_for_room_on_the_node_that_has_the_path() {
    let lacks_path = |task: &Task| LACKS_PATH.filter(|_| is_on(task, "n1"));
    let world = swarm(2, Mode::Replicated { replicas: 1 }, "/srv").await;
    world
        .change_spec("web", |spec| {
            std::sync::Arc::make_mut(&mut spec.task).reservations.memory_bytes = 5 << 30;
        })
        .await;
    world.work_with(lacks_path).await;
    world.force("web").await;
    world.plan_all().await;
    let status =
        TaskStatus { cause: TaskCause::MissingPath, ..TaskStatus::new(TaskState::Rejected, "", world.now()) };
    let successor = world.live("web").into_iter().find(|task| is_on(task, "n1")).unwrap();
    world.change_task(&successor.id, |task| task.status = status.clone()).await;
    world.plan_all().await;
    world.work_for(6, lacks_path).await;
    assert_eq!(
        (world.update_status("web").0, world.running_on("web")),
        (UpdateState::Completed, vec!["n2".into()])
    );
}
