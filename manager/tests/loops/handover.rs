//! A stop-first update stops a task only when its successor is prepared, or needs its room.

use std::sync::Arc;

use proto::model::*;
use tokio::time::advance;

use crate::support::*;

async fn running(nodes: usize, web: Service) -> (World, Vec<Arc<Task>>) {
    let world = World::with_nodes(nodes).await;
    world.put(network("net", &["10.0.9.0/29"])).await;
    world.put(web).await;
    world.work().await;
    let tasks = world.live("web");
    (world, tasks)
}

fn publish_host_port(web: &mut Service) {
    let port =
        PortConfig { target: 80, published: Some(80), mode: PublishMode::Host, ..PortConfig::default() };
    spec_of(web).ports = vec![port];
    web.endpoint.ports.clone_from(&web.spec.ports);
}

fn successor(world: &World) -> Arc<Task> {
    world.live("web").into_iter().find(|task| task.desired == TaskState::Ready).unwrap()
}

#[tokio::test(start_paused = true)]
async fn after_a_slow_preparation_the_old_task_has_its_whole_time_to_stop() {
    let (world, old) = running(1, service("web", 1)).await;
    world.force("web").await;
    world.plan_all().await;
    advance(600 * SECOND).await;
    world.plan_all().await;
    assert!(world.live("web").contains(&old[0]));

    world.prepare_successors("web").await;
    advance(60 * SECOND).await;
    world.plan_all().await;
    assert_eq!(world.live("web"), [successor(&world)]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_on_a_stalled_node_is_replaced_while_the_old_task_serves() {
    let (world, old) = running(1, service("web", 1)).await;
    world.put(service("other", 1)).await;
    world.work().await;
    world.put(node("n2")).await;
    world.force("web").await;
    world.plan_all().await;
    assert_eq!(successor(&world).node, Some("n2".into()));

    world.set_conditions("n2", &[NodeCondition::DiskStalled]).await;
    world.plan_all().await;
    assert_eq!(successor(&world).node, Some("n1".into()));
    assert!(world.live("web").contains(&old[0]));
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_cannot_be_prepared_costs_no_replica() {
    let mistakes: [fn(&mut TaskSpec); 3] = [
        |spec| spec.container.image = "misspelled".into(),
        |spec| spec.placement.constraints = vec!["node.hostname==nowhere".into()],
        |spec| spec.reservations.memory_bytes = 1 << 40,
    ];
    for mistake in mistakes {
        let mut web = service("web", 1);
        task_spec_of(&mut web).reservations.memory_bytes = 1 << 30;
        let (world, old) = running(1, web).await;

        world.change_spec("web", |spec| mistake(Arc::make_mut(&mut spec.task))).await;
        world.work_for(20, |_| Some((TaskState::Rejected, TaskCause::Other, "No such image"))).await;
        assert!(world.live("web").contains(&old[0]));
    }
}

#[tokio::test(start_paused = true)]
async fn the_old_task_gives_up_what_its_successor_needs() {
    let scarcities: [fn(&mut Service); 6] = [
        |web| task_spec_of(web).reservations.memory_bytes = 5 << 30,
        |web| task_spec_of(web).placement.max_replicas = 1,
        publish_host_port,
        |web| mount(web, MountType::Volume, "data-{{.Task.Slot}}"),
        |web| spec_of(web).at_most_one = true,
        |web| {
            attach(web, "net");
            spec_of(web).mode = Mode::Replicated { replicas: 4 };
        },
    ];
    for (case, scarcity) in scarcities.into_iter().enumerate() {
        let mut web = service("web", 1);
        scarcity(&mut web);
        let (world, _) = running(1, web).await;

        world.force("web").await;
        world.work_for(10, |_| None).await;
        assert_eq!(world.update_status("web").0, UpdateState::Completed, "case {case}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_update_keeps_the_spread() {
    let (world, _) = running(4, service("web", 4)).await;
    for parallelism in 0..4 {
        world.change_spec("web", |spec| spec.update.parallelism = parallelism).await;
        world.force("web").await;
        world.work().await;
        assert_eq!(world.running_on("web"), ["n1", "n2", "n3", "n4"]);
    }
}

/// Two nodes of this version, each with one GPU, run the service.
async fn running_on_capable_nodes(web: Service) -> World {
    let world = World::with_nodes(0).await;
    for id in ["n1", "n2"] {
        let mut node = capable_node(id);
        let gpu = GenericResource::Named { kind: "gpu".into(), name: "first".into() };
        node.description.as_mut().unwrap().generic_resources = vec![gpu];
        world.put(node).await;
    }
    world.put(web).await;
    world.work().await;
    world
}

#[tokio::test(start_paused = true)]
async fn a_successor_gets_ready_in_the_room_of_the_old_task() {
    let scarcities: [fn(&mut Service); 6] = [
        publish_host_port,
        |web| task_spec_of(web).reservations.memory_bytes = 5 << 30,
        |web| task_spec_of(web).reservations.nano_cpus = 3_000_000_000,
        |web| task_spec_of(web).placement.max_replicas = 1,
        |web| task_spec_of(web).generic_resources = [("gpu".into(), 1)].into(),
        |web| {
            mount(web, MountType::Volume, "data-{{.Task.Slot}}");
            publish_host_port(web);
        },
    ];
    for (case, scarcity) in scarcities.into_iter().enumerate() {
        for mode in [Mode::Replicated { replicas: 2 }, Mode::Global] {
            let mut web = service("web", 2);
            spec_of(&mut web).mode = mode;
            spec_of(&mut web).update.parallelism = 2;
            scarcity(&mut web);
            let world = running_on_capable_nodes(web).await;
            let old = world.live("web");

            world.change_spec("web", |spec| set_image(spec, "misspelled")).await;
            world.work_with(|_| Some((TaskState::Rejected, TaskCause::Other, "No such image"))).await;
            assert_eq!(world.live("web"), old, "case {case}, {mode:?}");
            assert_eq!(world.update_status("web").0, UpdateState::Paused, "case {case}, {mode:?}");

            world.change_spec("web", |spec| set_image(spec, "correct")).await;
            world.work_for(6, |_| None).await;
            assert_eq!(world.update_status("web").0, UpdateState::Completed, "case {case}, {mode:?}");
            assert!(world.live("web").iter().map(|new| &new.node).eq(old.iter().map(|old| &old.node)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_order_neither_overbooks_the_node_nor_stops_the_old_task() {
    let mut web = service("web", 1);
    task_spec_of(&mut web).reservations.memory_bytes = 5 << 30;
    let (world, old) = running(1, web).await;
    world.force("web").await;
    world.plan_all().await;

    world.change_spec("web", |spec| spec.update.order = UpdateOrder::StartFirst).await;
    world.work().await;
    assert!(world.live("web").iter().all(|task| task.is_placed() == (*task == old[0])));

    world.change_spec("web", |spec| spec.update.order = UpdateOrder::StopFirst).await;
    world.plan_all().await;
    assert!(successor(&world).is_placed() && world.live("web").contains(&old[0]));
}
