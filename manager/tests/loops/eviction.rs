//! Tasks leave a drained node in turns.

use std::time::Duration;

use manager::rules::tasks::wait_reason::wait_reasons;
use proto::model::*;
use tokio::time::advance;

use crate::simulation::{EXITS, is_on};
use crate::support::*;

/// All replicas run on n1, and n2 is empty.
async fn all_on_n1(replicas: u64, change: fn(&mut Service)) -> World {
    let world = World::with_nodes(1).await;
    let mut web = service("web", replicas);
    change(&mut web);
    world.put(web).await;
    world.work().await;
    world.put(node("n2")).await;
    world
}

async fn drain(world: &World) {
    world.change_node("n1", |node| node.spec.availability = Availability::Drain).await;
}

/// Works until nothing happens any more, and returns the smallest number of tasks that have served meanwhile.
async fn fewest_running(world: &World) -> usize {
    let mut fewest = usize::MAX;
    loop {
        world.plan_all().await;
        fewest = fewest.min(world.running_on("web").len());
        if !world.report(|_| None).await {
            return fewest;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_follows_the_parallelism_and_the_order_of_updates() {
    type Change = fn(&mut Service);
    let cases: [(Change, usize); 4] = [
        (|_| {}, 3),
        (|web| spec_of(web).update.parallelism = 2, 2),
        (|web| spec_of(web).update.parallelism = 0, 0),
        (|web| spec_of(web).update.order = UpdateOrder::StartFirst, 4),
    ];
    for (change, fewest) in cases {
        let world = all_on_n1(4, change).await;
        drain(&world).await;
        assert_eq!(fewest_running(&world).await, fewest);
        assert_eq!(world.running_on("web"), ["n2"; 4]);
        assert_eq!(world.service("web").update_status, None);
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_also_leave_in_turns_when_their_node_loses_a_label() {
    let constrain =
        |web: &mut Service| task_spec_of(web).placement.constraints = vec!["node.labels.a!=b".into()];
    let world = all_on_n1(3, constrain).await;
    world.change_node("n1", |node| node.spec.annotations.labels = [("a".into(), "b".into())].into()).await;
    assert_eq!(fewest_running(&world).await, 2);
    assert_eq!(world.running_on("web"), ["n2"; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_drain_keeps_the_delay_and_ends_when_the_node_is_active_again() {
    let world = all_on_n1(3, |web| spec_of(web).update.delay = 10 * SECOND).await;
    drain(&world).await;
    world.work_for(9, |_| None).await;
    assert_eq!(world.running_on("web"), ["n1", "n1", "n2"]);
    let (view, web) = (world.store.view(), world.service("web"));
    let reasons: Vec<String> = wait_reasons(&view, &web, world.now()).map(|(_, reason)| reason).collect();
    assert_eq!(reasons, ["waits for its turn to leave n1"; 2]);
    world.work_for(2, |_| None).await;
    world.change_node("n1", |node| node.spec.availability = Availability::Active).await;
    world.work_for(11, |_| None).await;
    assert_eq!(world.running_on("web"), ["n1", "n2", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_becomes_empty_even_if_the_others_lack_room() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let world = all_on_n1(3, |web| task_spec_of(web).reservations.memory_bytes = 1 << 30).await;
        world.change_spec("web", |spec| spec.update.order = order).await;
        world.change_node("n2", |node| node.description.as_mut().unwrap().memory_bytes = 1 << 30).await;
        drain(&world).await;
        assert_eq!(fewest_running(&world).await, 1, "{order:?}");
        assert_eq!(world.running_on("web"), ["n2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_that_fails_holds_the_drain_up_for_five_minutes() {
    let world = all_on_n1(2, |_| {}).await;
    let fails_on_n2 = |task: &Task| EXITS.filter(|_| is_on(task, "n2"));
    drain(&world).await;
    world.work_for(20, fails_on_n2).await;
    assert_eq!(world.running_on("web"), ["n1"]);
    advance(Duration::from_secs(5 * 60)).await;
    world.work_with(fails_on_n2).await;
    assert!(world.running_on("web").is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_update_and_a_drain_share_the_parallelism() {
    let world = all_on_n1(2, |_| {}).await;
    world.scale("web", 4).await;
    world.work().await;
    world.force("web").await;
    drain(&world).await;
    assert_eq!(fewest_running(&world).await, 3);
    assert!(world.live("web").iter().all(|task| is_on(task, "n2") && task.spec.force_update == 1));
}
